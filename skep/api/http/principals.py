"""Read a request's principal and permissions from its ASGI scope, and forward the principal.

Client headers are never trusted. Only the manager's socket reads the principal from headers, and
only if its peer is root or the manager's user. The daemon inserts its headers first, so they take
precedence over any that the client sent.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Final

from starlette.types import Scope

from skep.api.access.operation import Operation
from skep.api.access.principal import (
    SYSTEM,
    Principal,
    PrincipalKind,
    decode_principal,
    encode_principal,
)
from skep.api.access.request import (
    AccessRequest,
    AuditAnnotations,
    AuditedObject,
    Detail,
    NotChecked,
)
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.http.hijack import get_connection

PRINCIPAL_KEY: Final = "principal"
"""The scope state key for a principal identified by a token or by an authenticated previous hop."""
TUNNELLED_KEY: Final = "is_tunnelled"
"""Set in a scope's state if a manager tunnelled the request; it must then be served locally."""
FROM_DAEMON_SOCKET_KEY: Final = "is_behind_daemon"
"""Set in a scope's state if the request arrived on the socket that the daemon forwards to."""

ACCESS_KEY: Final = "access"
"""The key in a scope's state for its `AccessRequest`, once the access check has allowed it.

Its value is None if the request needs neither authorization nor an audit record.
"""

Header = tuple[bytes, bytes]

_PRINCIPAL_HEADER = b"skep-principal"
# Releases before 0.3.0 send and read only this header.
_AUTHOR_HEADER = b"skep-author"


def get_principal(scope: Scope) -> Principal:
    """Return the sender of a request."""
    state = scope["state"]
    if (checked := get_access_request(scope)) is not None:
        return checked.principal
    principal: Principal | None = state.get(PRINCIPAL_KEY)
    if principal is not None:
        return principal
    connection = get_connection(scope)
    if connection is None:
        return Principal(PrincipalKind.ANONYMOUS)
    if FROM_DAEMON_SOCKET_KEY in state and connection.principal.uid in (0, os.geteuid()):
        return _parse_principal_headers(scope["headers"])
    return connection.principal


def get_access_request(scope: Scope) -> AccessRequest | None:
    """Return a request's `AccessRequest`; None if it needed no access check."""
    request: AccessRequest | None = scope["state"].get(ACCESS_KEY)
    return request


def get_rights(scope: Scope) -> Rights | Unrestricted:
    """Return the caller's permissions. Errors: NotChecked if authorization has not run yet."""
    if ACCESS_KEY not in scope["state"]:
        raise NotChecked
    request = get_access_request(scope)
    return UNRESTRICTED if request is None else request.rights


def get_operation(scope: Scope) -> Operation:
    """Return the operation of a restricted user's request. Errors: NotChecked."""
    if (request := get_access_request(scope)) is None:
        raise NotChecked
    return request.operation


def get_annotations(scope: Scope) -> AuditAnnotations | None:
    """Return a request's audit annotations; None if the request is not recorded."""
    request: AccessRequest | None = scope.get("state", {}).get(ACCESS_KEY)
    return None if request is None else request.annotations


def delegate_audit(scope: Scope) -> None:
    """Mark a request as audited by the process that it is forwarded to, not by this one."""
    if (audit := get_annotations(scope)) is not None:
        audit.is_delegated = True


def annotate(
    scope: Scope,
    *,
    name: str = "",
    stack: str = "",
    user: str = "",
    error: str = "",
    **details: Detail,
) -> None:
    """Add details to a request's audit record, if it has one: see `AuditAnnotations`."""
    if (request := get_access_request(scope)) is not None:
        request.annotate(name=name, stack=stack, user=user, error=error, **details)


def annotate_objects(scope: Scope, objects: Iterable[AuditedObject]) -> None:
    """Give each of a request's objects its own audit record, if the request is recorded."""
    if (audit := get_annotations(scope)) is not None:
        audit.objects = [*objects]


def build_principal_headers(principal: Principal) -> list[Header]:
    """Return headers that identify a client to the manager. They must precede client headers."""
    return [
        (_PRINCIPAL_HEADER, encode_principal(principal).encode()),
        build_author_header(principal),
    ]


def build_author_header(principal: Principal) -> Header:
    """Return the header from which an older manager reads the author."""
    return _AUTHOR_HEADER, principal.author.encode()


def find_author(headers: Iterable[Header]) -> str:
    """Return the author that the previous hop inserted; "" if there is none."""
    return next((value.decode("latin-1") for name, value in headers if name == _AUTHOR_HEADER), "")


def _parse_principal_headers(headers: list[Header]) -> Principal:
    """Return the principal that the daemon inserted; SYSTEM for the daemon's own requests."""
    for name, value in headers:
        if name == _PRINCIPAL_HEADER:
            return decode_principal(value.decode("latin-1"), find_author(headers))
        if name == _AUTHOR_HEADER:  # an older daemon: any later header came from the client
            return Principal(PrincipalKind.UNVERIFIED, value.decode("latin-1"))
    return SYSTEM
