"""The text form of a sealed value: `skep-sealed:v1:KEY:STACK:SCOPE:CIPHERTEXT`.

The fields before the ciphertext are readable, for reviews and error messages. They grant nothing:
managers compare them with the stack that is being deployed, and the ciphertext authenticates them.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from skep.api.errors import InvalidArgument

MARKER: Final = "skep-sealed:"
_PREFIX: Final = f"{MARKER}v1"
_PATTERN: Final = _PREFIX + r":([0-9a-f]{12}):([\w.*-]{1,63}):([\w.@-]{0,80}):([\w-]{40,})"


class SealedValue(NamedTuple):
    """A sealed value.

    stack:       a stack's name, or a pattern.
    scope_id:    the identity of the stack's scope; "" if the stack has never had a scope.
    ciphertext:  in base64url, without padding.
    """

    key_id: str
    stack: str
    scope_id: str
    ciphertext: str = ""

    def __str__(self) -> str:
        return ":".join((_PREFIX, *self))


def parse_sealed_value(text: str) -> SealedValue:
    """Parse a sealed value. Errors: InvalidArgument, which never quotes the text."""
    if match := re.fullmatch(_PATTERN, text, re.ASCII):
        return SealedValue(*match.groups())
    if MARKER not in text:
        raise InvalidArgument("the line is not sealed: remove it, and use `skep secret seal`")
    if re.match(rf"{MARKER}v(?!1:)\d+:", text):
        raise InvalidArgument("a newer release of Skep has sealed the line: upgrade this one")
    raise InvalidArgument("the line is cut off, wrapped or joined with other text: restore it")


def has_sealed_value(data: bytes) -> bool:
    """Return whether a content has a sealed value anywhere."""
    return MARKER.encode() in data and re.search(_PATTERN.encode(), data) is not None
