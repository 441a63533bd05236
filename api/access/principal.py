"""The principal: the sender of a request, as identified by the listener that accepted it."""

from __future__ import annotations

import re
from enum import StrEnum
from functools import lru_cache
from typing import Final
from urllib.parse import quote, unquote

import msgspec
from msgspec import Struct

_UNPRINTABLE = re.compile(r"[^ -~]")


class PrincipalKind(StrEnum):
    """The evidence for a principal's name."""

    UNIX_USER = "unix-user"  # the kernel reported the peer of a Unix socket
    CERTIFICATE = "certificate"  # the client presented a verified certificate
    ANONYMOUS = "anonymous"  # a TCP client without a certificate
    SYSTEM = "system"  # Skep's own request, such as a daemon's call to its manager
    UNVERIFIED = "unverified"  # a node of another release reported a name, but no known evidence


class Principal(Struct, frozen=True, omit_defaults=True):
    """The sender of a request.

    name:     `user@host`, a certificate's common name, or an anonymous client's address.
    uid:      the user's id on that host, for a Unix user.
    address:  the client's IP address, for a TCP client.
    """

    kind: PrincipalKind
    name: str = ""
    uid: int | None = None
    address: str = ""

    @property
    def author(self) -> str:
        """The name for histories, with "?" in place of any character but printable ASCII."""
        return _UNPRINTABLE.sub("?", self.name).strip()


SYSTEM: Final = Principal(PrincipalKind.SYSTEM)


@lru_cache(maxsize=256)
def encode_principal(principal: Principal) -> str:
    """Encode a principal for the next hop, as percent-encoded JSON."""
    return quote(msgspec.json.encode(principal), safe='{}":,@')


@lru_cache(maxsize=256)
def decode_principal(text: str, author: str = "") -> Principal:
    """Decode the principal that an authenticated hop sent.

    An older release sends none, and a newer release may send an unknown kind. The result is then an
    unverified principal with the name `author`.
    """
    try:
        return msgspec.json.decode(unquote(text), type=Principal)
    except msgspec.MsgspecError:
        return Principal(PrincipalKind.UNVERIFIED, author)
