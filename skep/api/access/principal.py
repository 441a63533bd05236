"""The principal: the sender of a request, as identified by the listener that accepted it."""

from __future__ import annotations

import re
from enum import StrEnum
from functools import lru_cache
from typing import Final
from urllib.parse import quote, unquote

import msgspec
from msgspec import Struct

SERVICE_PREFIX: Final = "service:"
STACK_SCOPE_PREFIX: Final = "stack:"
"""For a limited socket (a task's restricted API socket), `stack:NAME` means that stack's scope."""

_UNPRINTABLE = re.compile(r"[^ -~]")


class PrincipalKind(StrEnum):
    """How a principal was authenticated."""

    UNIX_USER = "unix-user"  # the kernel reported the peer of a Unix socket
    CERTIFICATE = "certificate"  # the client presented a verified certificate
    LOGIN = "login"  # the client presented a certificate issued by the cluster's user CA
    TOKEN = "token"  # noqa: S105 - the client sent a bearer token
    SERVICE = "service"  # a task connected to its limited socket
    ANONYMOUS = "anonymous"  # a TCP client without a certificate, at a port that requires none
    UNAUTHENTICATED = "unauthenticated"  # a TCP client without credentials; it may only log in
    SYSTEM = "system"  # Skep's own request, such as a daemon's call to its manager
    UNVERIFIED = "unverified"  # a node of another release reported a name, with an unknown kind


class Principal(Struct, frozen=True, omit_defaults=True):
    """The sender of a request.

    name:           `user@host`, a certificate's common name, a service's name, or an anonymous
                    client's address.
    uid:            the user's id on that host, for a Unix user.
    address:        the client's IP address, for a TCP client.
    groups:         a Unix user's groups, or a certificate's organizations.
    credential_id:  the digest of a login's certificate or of a token.
    role, scope:    the grant of a limited socket.
    is_server_user: the server runs as the same Unix user, as in the case of a rootless manager.
    """

    kind: PrincipalKind
    name: str = ""
    uid: int | None = None
    address: str = ""
    groups: tuple[str, ...] = ()
    credential_id: str = ""
    role: str = ""
    scope: str = ""
    is_server_user: bool = False

    @property
    def is_local_root(self) -> bool:
        """Whether the kernel reported root, or the server's own user, as the socket's peer."""
        return (self.uid == 0 or self.is_server_user) and self.kind is PrincipalKind.UNIX_USER

    @property
    def author(self) -> str:
        """The name recorded in histories. Anything but printable ASCII is replaced with "?"."""
        prefix = SERVICE_PREFIX if self.kind is PrincipalKind.SERVICE else ""
        return prefix + _UNPRINTABLE.sub("?", self.name).strip()


SYSTEM: Final = Principal(PrincipalKind.SYSTEM)


@lru_cache(maxsize=256)
def encode_principal(principal: Principal) -> str:
    """Encode a principal for the next hop, as percent-encoded JSON."""
    return quote(msgspec.json.encode(principal), safe='{}":,@')


@lru_cache(maxsize=256)
def decode_principal(text: str, author: str = "") -> Principal:
    """Decode a principal that an authenticated peer has forwarded.

    An older release sends no principal, and a newer release may send an unknown kind. In both
    cases, the result is an unverified principal with the name `author`.
    """
    try:
        return msgspec.json.decode(unquote(text), type=Principal)
    except msgspec.MsgspecError:
        return Principal(PrincipalKind.UNVERIFIED, author)
