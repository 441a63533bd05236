"""Identify a client at the listener, by its socket, its certificate or its token."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from starlette.types import Scope

from skep.api.access.credentials import compute_credential_id, find_bearer_token, is_authority_name
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.http.principals import PRINCIPAL_KEY, Header
from skep.api.http.unix_peers import identify_unix_peer, is_unix_peer

AUTHORIZATION_HEADER: Final = b"authorization"


def identify_peer(transport: Any) -> Principal:
    """Return the principal at the other end of a connection. Unix groups are added later."""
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
    """Remove a request's Authorization headers. On TCP, a Skep token sets the principal."""
    headers: list[Header] = scope["headers"]
    tokens = [find_bearer_token(value) for name, value in headers if name == AUTHORIZATION_HEADER]
    headers[:] = [header for header in headers if header[0] != AUTHORIZATION_HEADER]
    token = next(filter(None, tokens), None)
    if token is not None and scope["client"] is not None:
        scope["state"][PRINCIPAL_KEY] = identify_token(token, scope["client"][0])


def identify_token(token: bytes, address: str) -> Principal:
    """Return the principal of a TCP client that has sent a token, which may be invalid."""
    credential_id = compute_credential_id(token)
    return Principal(PrincipalKind.TOKEN, address, address=address, credential_id=credential_id)


def _list_attributes(name: Iterable[Iterable[tuple[str, str]]], key: str) -> tuple[str, ...]:
    """Return the values of an attribute in a certificate's subject or issuer."""
    return tuple(value for part in name for attribute, value in part if attribute == key)
