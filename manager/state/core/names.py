"""Validate object names.

Services and networks need valid DNS labels. Secrets and configs need valid file names.
"""

from __future__ import annotations

import json
import re

from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument

DNS_NAME_LIMIT = 63

_DNS_NAME = re.compile(r"[a-zA-Z0-9](?:[-_a-zA-Z0-9]*[a-zA-Z0-9])?")
_STACK_NAME = re.compile(r"[a-zA-Z0-9][-_.a-zA-Z0-9]{0,62}")
_FILE_NAME = re.compile(r"[a-zA-Z0-9](?:[a-zA-Z0-9-_.]{0,62}[a-zA-Z0-9])?")


def check_dns_name(name: str) -> None:
    """Reject a name that is not a valid DNS label. Errors: InvalidSpec."""
    if not name:
        raise InvalidSpec("meta: name must be provided")
    if not _DNS_NAME.fullmatch(name):
        raise InvalidSpec("name must be valid as a DNS name component")
    if len(name) > DNS_NAME_LIMIT:
        raise InvalidSpec(f"name must be {DNS_NAME_LIMIT} characters or fewer")


def check_stack_name(name: str) -> None:
    """Reject an invalid name of a stack. Errors: InvalidArgument."""
    if not _STACK_NAME.fullmatch(name):
        raise InvalidArgument(
            f"invalid stack name {quoted(name[:100])}: use at most 63 letters, digits, "
            "`-`, `_` and `.`, and start with a letter or digit"
        )


def check_file_name(name: str) -> None:
    """Reject an invalid name of a secret or config. Errors: InvalidSpec."""
    if not name:
        raise InvalidSpec("name must be provided")
    if not _FILE_NAME.fullmatch(name):
        raise InvalidSpec(
            "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end "
            "character must be [a-zA-Z0-9]"
        )


def quoted(text: str) -> str:
    """Return a string in double quotes, with control characters escaped, like Go's `%q`."""
    return json.dumps(text, ensure_ascii=False)
