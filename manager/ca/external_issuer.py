"""Request certificates from external CAs (`--external-ca`) with the CFSSL signing API.

Source:  CFSSL API, /api/v1/cfssl/sign: certificate_request, subject, hosts, profile; the response
         has success, result.certificate, and errors with code and message.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import TypeVar

import msgspec
from cryptography import x509
from msgspec import Struct, field

from manager.outbound import http_client
from manager.state.objects.cluster import RootCA
from skep.api.errors import Unavailable
from skep.api.outbound.timeouts import SHORT_CALL_TIMEOUT_S
from skep.api.outbound.tls import create_client_context
from skep.api.types.swarm import ExternalCA
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    is_ca,
    is_issued_by,
    load_certificate,
    parse_identity,
    to_pem,
    verify_csr,
)
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate
from skep.pki.ssl_context import load_credentials

_CROSS_SIGN_PROFILE = "CA"
_MAX_REASON_LENGTH = 500

_T = TypeVar("_T")


class ExternalIssuerFailed(Unavailable):
    """All external CAs failed to sign; the message includes each CA's error."""

    def __init__(self, reasons: Sequence[str]) -> None:
        details = "; ".join(reasons) or "there is none for this root certificate"
        super().__init__(f"no external CA signed the certificate: {details}")


class _SigningFailed(Exception):
    """One CA did not sign, or returned a certificate other than the requested one."""


class _CfsslError(Struct, frozen=True):
    code: int = 0
    message: str = ""


class _CfsslResult(Struct, frozen=True):
    certificate: str = ""


class _CfsslResponse(Struct, frozen=True):
    success: bool = False
    result: _CfsslResult | None = None
    errors: list[_CfsslError] | None = field(default_factory=list)


class CfsslIssuer:
    """Implements `ExternalIssuer`. Uses the manager's certificate, if any, for mutual TLS.

    A CA's TLS certificate must chain to a root of the cluster or to a system root.
    """

    def __init__(
        self, credentials: Callable[[], Credentials | None], timeout_s: float = SHORT_CALL_TIMEOUT_S
    ) -> None:
        self._credentials = credentials
        self._timeout_s = timeout_s

    async def issue(
        self, cas: Sequence[ExternalCA], root: str, csr: bytes, identity: Identity
    ) -> bytes:
        """Have an external CA sign a CSR; return the PEM chain. Errors: ExternalIssuerFailed."""
        payload = {
            "certificate_request": csr.decode(),
            "subject": _to_cfssl_subject(identity),
            "hosts": [identity.role, identity.node_id],
        }

        async def sign(ca: ExternalCA) -> bytes:
            chain = await self._post(ca.URL, payload)
            _check_node_certificate(load_certificate(chain), root, csr, identity)
            return chain

        return await _try_in_order(cas, sign)

    async def cross_sign(self, cas: Sequence[ExternalCA], new_root: str, old_root: RootCA) -> str:
        """Return the new root, cross-signed by the old root's external CAs."""
        certificate = load_certificate(new_root.encode())
        payload = {"certificate_request": new_root, "profile": _CROSS_SIGN_PROFILE}

        async def sign(ca: ExternalCA) -> str:
            signed = load_certificate(await self._post(ca.URL, payload))
            _check_cross_signed(
                signed, certificate, load_certificate(old_root.certificate.encode())
            )
            return to_pem(signed).decode()

        return await _try_in_order(cas, sign)

    async def _post(self, url: str, payload: Mapping[str, object]) -> bytes:
        try:
            context = await asyncio.to_thread(_create_ssl_context, self._credentials())
            response = await http_client.request("POST", url, payload, self._timeout_s, context)
        except http_client.HttpRequestFailed as failure:
            raise _SigningFailed(str(failure)) from failure
        return _parse_certificate(response.status, response.body)


def _create_ssl_context(credentials: Credentials | None) -> ssl.SSLContext:
    if credentials is None:
        return create_client_context()
    context = create_client_context(credentials.roots, keeps_system_cas=True)
    load_credentials(context, credentials)
    return context


async def _try_in_order(
    cas: Sequence[ExternalCA], sign: Callable[[ExternalCA], Awaitable[_T]]
) -> _T:
    """Return the first successful result. Errors: ExternalIssuerFailed."""
    reasons = []
    for ca in cas:
        try:
            return await sign(ca)
        except (_SigningFailed, BadCertificate) as error:
            reasons.append(f"{ca.URL}: {error}")
        except (OSError, ValueError) as error:
            reasons.append(f"{ca.URL}: {str(error) or type(error).__name__}")
    raise ExternalIssuerFailed(reasons)


def _parse_certificate(status: int, content: bytes) -> bytes:
    try:
        response = msgspec.json.decode(content, type=_CfsslResponse)
    except msgspec.MsgspecError:
        raise _SigningFailed(f"HTTP {status}, without a valid CFSSL response") from None
    if response.errors:
        details = ", ".join(f"{error.message} (code {error.code})" for error in response.errors)
        raise _SigningFailed(details[:_MAX_REASON_LENGTH])
    if not response.success or response.result is None or not response.result.certificate:
        raise _SigningFailed(f"HTTP {status}, without a certificate")
    return response.result.certificate.encode()


def _check_node_certificate(
    certificate: x509.Certificate, root: str, csr: bytes, identity: Identity
) -> None:
    """Reject a certificate that does not match the request.

    The gRPC auth interceptor would accept any certificate that chains to a trusted root.
    """
    if not is_issued_by(certificate, load_certificate(root.encode())):
        raise _SigningFailed("its certificate is not signed by the cluster's root itself")
    if certificate.public_key() != verify_csr(csr):
        raise _SigningFailed("its certificate is for another key")
    if parse_identity(certificate) != identity or is_ca(certificate):
        raise _SigningFailed("its certificate is for another subject")
    if identity.role is CertificateRole.MANAGER and identity.role not in _dns_names(certificate):
        raise _SigningFailed("its certificate lacks the DNS name of the manager role")


def _check_cross_signed(
    signed: x509.Certificate, new_root: x509.Certificate, old_root: x509.Certificate
) -> None:
    if not is_issued_by(signed, old_root) or not is_ca(signed):
        raise _SigningFailed("its certificate is not a CA certificate signed by the current root")
    if signed.public_key() != new_root.public_key() or signed.subject != new_root.subject:
        raise _SigningFailed("its certificate is not for the new root")


def _dns_names(certificate: x509.Certificate) -> list[str]:
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except (x509.ExtensionNotFound, ValueError):
        return []
    return extension.value.get_values_for_type(x509.DNSName)


def _to_cfssl_subject(identity: Identity) -> dict[str, object]:
    return {
        "CN": identity.node_id,
        "names": [{"OU": str(identity.role), "O": identity.cluster_id}],
    }
