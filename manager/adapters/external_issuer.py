"""Certificates from external authorities, requested by cfssl's protocol: POST of JSON.

Source:  CFSSL API, /api/v1/cfssl/sign: certificate_request, subject, hosts, profile; the answer has
         success, result.certificate, and errors with code and message.
"""

from __future__ import annotations

import asyncio
import importlib
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from types import ModuleType
from typing import TypeVar

import msgspec
from cryptography import x509
from msgspec import Struct, field

from api.errors import Unavailable
from api.trust import trust_as_named
from api.types.swarm import ExternalCA
from manager.core.objects.cluster import RootCA
from pki.certificates import (
    CertificateRole,
    Identity,
    identity_of,
    is_ca,
    is_issued_by,
    load_certificate,
    public_key_of_csr,
    to_pem,
)
from pki.channels import Credentials
from pki.errors import BadCertificate
from pki.ssl_context import load_credentials

_CROSS_SIGN_PROFILE = "CA"
_REASON_LIMIT = 500

_T = TypeVar("_T")


class ExternalIssuerFailed(Unavailable):
    """No external authority signed; the message has each one's answer."""

    def __init__(self, reasons: Sequence[str]) -> None:
        said = "; ".join(reasons) or "there is none for this root certificate"
        super().__init__(f"no external CA signed the certificate: {said}")


class _Refused(Exception):
    """One authority did not sign, or signed something else than requested."""


class _Message(Struct, frozen=True):
    code: int = 0
    message: str = ""


class _Result(Struct, frozen=True):
    certificate: str = ""


class _Answer(Struct, frozen=True):
    success: bool = False
    result: _Result | None = None
    errors: list[_Message] | None = field(default_factory=list)


class CfsslIssuer:
    """Fulfils `ExternalIssuer`. Authenticates by the manager's certificate, once there is one.

    An authority's TLS certificate must descend from a root of the cluster, or from one that this
    machine trusts.
    """

    def __init__(self, credentials: Callable[[], Credentials | None], timeout_s: float = 5) -> None:
        self._credentials = credentials
        self._timeout_s = timeout_s

    async def issue(
        self, authorities: Sequence[ExternalCA], root: str, request: bytes, identity: Identity
    ) -> bytes:
        """Return an authority's PEM chain. Errors: ExternalIssuerFailed."""
        order = {
            "certificate_request": request.decode(),
            "subject": _subject(identity),
            "hosts": [identity.role, identity.node_id],
        }

        async def ask(authority: ExternalCA) -> bytes:
            chain = await self._post(authority.URL, order)
            _check_node(load_certificate(chain), root, request, identity)
            return chain

        return await _first(authorities, ask)

    async def cross_sign(self, authorities: Sequence[ExternalCA], new: str, old: RootCA) -> str:
        """Return the new root, certified by the old one's authorities. Errors: as `issue`."""
        certificate = load_certificate(new.encode())
        order = {"certificate_request": new, "profile": _CROSS_SIGN_PROFILE}

        async def ask(authority: ExternalCA) -> str:
            signed = load_certificate(await self._post(authority.URL, order))
            _check_cross_signed(signed, certificate, load_certificate(old.certificate.encode()))
            return to_pem(signed).decode()

        return await _first(authorities, ask)

    async def _post(self, url: str, order: Mapping[str, object]) -> bytes:
        http = await asyncio.to_thread(_http)
        try:
            status, content = await http.request(
                "POST", url, order, self._timeout_s, self._context()
            )
        except http.HttpRequestFailed as failure:
            raise _Refused(str(failure)) from failure
        return _certificate_of(status, content)

    def _context(self) -> ssl.SSLContext:
        mine = self._credentials()
        context = ssl.create_default_context()
        trust_as_named(context)
        if mine is not None:
            context.load_verify_locations(cadata=mine.roots.decode())
            load_credentials(context, mine)
        return context


def _http() -> ModuleType:
    """Import the HTTP client here: the import is slow, and few clusters need it."""
    return importlib.import_module("manager.adapters.http_client")


async def _first(
    authorities: Sequence[ExternalCA], ask: Callable[[ExternalCA], Awaitable[_T]]
) -> _T:
    """Return the first successful result. Errors: ExternalIssuerFailed."""
    reasons = []
    for authority in authorities:
        try:
            return await ask(authority)
        except (_Refused, BadCertificate) as refusal:
            reasons.append(f"{authority.URL}: {refusal}")
        except (OSError, ValueError) as cause:
            reasons.append(f"{authority.URL}: {cause or type(cause).__name__}")
    raise ExternalIssuerFailed(reasons)


def _certificate_of(status: int, content: bytes) -> bytes:
    try:
        answer = msgspec.json.decode(content, type=_Answer)
    except msgspec.MsgspecError:
        raise _Refused(f"HTTP {status}, without an answer in cfssl's form") from None
    if answer.errors:
        said = ", ".join(f"{error.message} (code {error.code})" for error in answer.errors)
        raise _Refused(said[:_REASON_LIMIT])
    if not answer.success or answer.result is None or not answer.result.certificate:
        raise _Refused(f"HTTP {status}, without a certificate")
    return answer.result.certificate.encode()


def _check_node(
    certificate: x509.Certificate, root: str, request: bytes, identity: Identity
) -> None:
    """Refuse a certificate that differs from the order; the guard checks only its root."""
    if not is_issued_by(certificate, load_certificate(root.encode())):
        raise _Refused("its certificate is not signed by the cluster's root itself")
    if certificate.public_key() != public_key_of_csr(request):
        raise _Refused("its certificate is for another key")
    if identity_of(certificate) != identity or is_ca(certificate):
        raise _Refused("its certificate is for another subject")
    if identity.role is CertificateRole.MANAGER and identity.role not in _names(certificate):
        raise _Refused("its certificate lacks the name of managers")


def _check_cross_signed(
    signed: x509.Certificate, new: x509.Certificate, old: x509.Certificate
) -> None:
    if not is_issued_by(signed, old) or not is_ca(signed):
        raise _Refused("its certificate is no CA certificate signed by the present root")
    if signed.public_key() != new.public_key() or signed.subject != new.subject:
        raise _Refused("its certificate is not for the new root")


def _names(certificate: x509.Certificate) -> list[str]:
    try:
        found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except (x509.ExtensionNotFound, ValueError):
        return []
    return found.value.get_values_for_type(x509.DNSName)


def _subject(identity: Identity) -> dict[str, object]:
    return {
        "CN": identity.node_id,
        "names": [{"OU": str(identity.role), "O": identity.cluster_id}],
    }
