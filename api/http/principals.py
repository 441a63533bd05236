"""Identify a request's principal at the listener, and pass it on to the next hop.

A client's own headers never count. Only the manager's socket reads the principal from headers, and
only if its peer is root or the manager's user. The daemon inserts its headers first, so they take
precedence over any that the client sent.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from starlette.types import Scope

from api.access.credentials import compute_credential_id, find_bearer_token, is_authority_name
from api.access.principal import (
    SYSTEM,
    Principal,
    PrincipalKind,
    decode_principal,
    encode_principal,
)
from api.access.request import AccessRequest, Annotations, Detail
from api.http.hijack import get_connection
from api.http.unix_peers import identify_unix_peer, is_unix_peer

if TYPE_CHECKING:
    from api.access.rights import Rights

PRINCIPAL_KEY: Final = "principal"
"""The key in a scope's state for the principal of a token, or of an authenticated hop."""
TUNNELLED_KEY: Final = "is_tunnelled"
"""Set in a scope's state if a manager sent the request through a tunnel, so it ends here."""
BEHIND_DAEMON_KEY: Final = "is_behind_daemon"
"""Set in a scope's state if the request arrived on the socket that the daemon forwards to."""

ACCESS_KEY: Final = "access"
"""The key in a scope's state for its `AccessRequest`, once the access check has allowed it."""

Header = tuple[bytes, bytes]

AUTHORIZATION_HEADER: Final = b"authorization"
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
    if BEHIND_DAEMON_KEY in state and connection.principal.uid in (0, os.geteuid()):
        return _parse_principal_headers(scope["headers"])
    return connection.principal


def get_access_request(scope: Scope) -> AccessRequest | None:
    """Return a request's entry in the access check; None if it needed none."""
    request: AccessRequest | None = scope["state"].get(ACCESS_KEY)
    return request


def get_rights(scope: Scope) -> Rights | None:
    """Return the rights that limit a request; None for an administrator, or without a policy."""
    request = get_access_request(scope)
    return None if request is None else request.rights


def get_annotations(scope: Scope) -> Annotations | None:
    """Return the facts for a request's audit record; None if it gets no record."""
    request: AccessRequest | None = scope.get("state", {}).get(ACCESS_KEY)
    return None if request is None else request.annotations


def delegate_record(scope: Scope) -> None:
    """Leave a request's audit record to the process to which the request is passed on."""
    if (known := get_annotations(scope)) is not None:
        known.is_delegated = True


def annotate(
    scope: Scope,
    *,
    name: str = "",
    stack: str = "",
    user: str = "",
    error: str = "",
    **details: Detail,
) -> None:
    """Add facts to a request's audit record, if it has one: see `Annotations`."""
    if (request := get_access_request(scope)) is not None:
        request.annotate(name=name, stack=stack, user=user, error=error, **details)


def build_principal_headers(principal: Principal) -> list[Header]:
    """Return the headers that identify a client to the manager. Send them before the client's."""
    return [
        (_PRINCIPAL_HEADER, encode_principal(principal).encode()),
        build_author_header(principal),
    ]


def build_author_header(principal: Principal) -> Header:
    """Return the header from which an older manager reads the author."""
    return _AUTHOR_HEADER, principal.author.encode()


def with_principal(request: bytes, principal: Principal) -> bytes:
    """Return a raw request with the principal's headers inserted first."""
    return request.replace(b"\r\n", _build_header_lines(principal), 1)


@lru_cache(maxsize=64)
def _build_header_lines(principal: Principal) -> bytes:
    return b"\r\n" + b"".join(b"%b: %b\r\n" % line for line in build_principal_headers(principal))


def find_author(headers: Iterable[Header]) -> str:
    """Return the author that the previous hop inserted; "" if there is none."""
    return next((value.decode("latin-1") for name, value in headers if name == _AUTHOR_HEADER), "")


def _parse_principal_headers(headers: list[Header]) -> Principal:
    """Return the principal that the daemon inserted; SYSTEM for the daemon's own requests."""
    for name, value in headers:
        if name == _PRINCIPAL_HEADER:
            return decode_principal(value.decode("latin-1"), find_author(headers))
        if name == _AUTHOR_HEADER:  # the daemon is older, so any later header is the client's
            return Principal(PrincipalKind.UNVERIFIED, value.decode("latin-1"))
    return SYSTEM


def identify_peer(transport: Any) -> Principal:
    """Return the principal at the other end of a connection. A Unix user has no groups yet."""
    if is_unix_peer(transport):
        return identify_unix_peer(transport)
    address = str((transport.get_extra_info("peername") or ("",))[0])
    certificate = transport.get_extra_info("peercert")
    if not certificate:
        context = transport.get_extra_info("sslcontext")
        must_log_in = context is not None and context.requires_login
        kind = PrincipalKind.UNAUTHENTICATED if must_log_in else PrincipalKind.ANONYMOUS
        return Principal(kind, address, address=address)
    subject = certificate.get("subject", ())
    name = ("a client with a certificate", *_list_attributes(subject, "commonName"))[-1]
    if any(map(is_authority_name, _list_attributes(certificate.get("issuer", ()), "commonName"))):
        der = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        return Principal(
            PrincipalKind.LOGIN, name, address=address, credential_id=compute_credential_id(der)
        )
    groups = _list_attributes(subject, "organizationName")
    return Principal(PrincipalKind.CERTIFICATE, name, address=address, groups=groups)


def take_bearer_token(scope: Scope) -> None:
    """Remove a request's Authorization headers. On TCP, a token of Skep becomes its principal."""
    headers: list[Header] = scope["headers"]
    tokens = [find_bearer_token(value) for name, value in headers if name == AUTHORIZATION_HEADER]
    headers[:] = [header for header in headers if header[0] != AUTHORIZATION_HEADER]
    token = next(filter(None, tokens), None)
    if token is not None and scope["client"] is not None:
        address = scope["client"][0]
        scope["state"][PRINCIPAL_KEY] = Principal(
            PrincipalKind.TOKEN,
            address,
            address=address,
            credential_id=compute_credential_id(token),
        )


def _list_attributes(name: Iterable[Iterable[tuple[str, str]]], key: str) -> tuple[str, ...]:
    """Return the values of an attribute in a certificate's subject or issuer."""
    return tuple(value for part in name for attribute, value in part if attribute == key)
