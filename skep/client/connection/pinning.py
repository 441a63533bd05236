"""Get the CA of a manager's TLS port from the port itself, and compare it with a fingerprint."""

from __future__ import annotations

import hashlib
import re
import ssl
from contextlib import closing
from http.client import HTTPException, HTTPResponse
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict, InvalidArgument, SkepError, Unauthenticated, Unavailable
from skep.api.outbound.tls import create_client_context
from skep.api.types.auth.api_port import CA_PATH
from skep.client.connection.stream import DaemonStream
from skep.client.core.endpoint import Endpoint, TlsFiles

_MAX_RESPONSE_BYTES: Final = 16 << 10
_TIMEOUT_S: Final = 30.0


class ClusterCa(Struct, frozen=True):
    """One CA certificate in PEM, and its SHA-256 in hex."""

    pem: str
    fingerprint: str

    @property
    def tls(self) -> TlsFiles:
        """The settings of a client that trusts only this CA."""
        return TlsFiles(should_verify=True, ca_pem=self.pem)


class FingerprintMismatch(SkepError):
    """A server has another CA than the expected one."""

    def __init__(self, endpoint: Endpoint, ca: ClusterCa, source: str) -> None:
        super().__init__(
            f"the CA of {endpoint} does not match {source}, so no credential was sent: its "
            f"fingerprint is {ca.fingerprint}\nThe server is not that cluster's manager, or the "
            "cluster has replaced its CA. Get a new token, or the fingerprint for "
            "--ca-fingerprint, from an administrator."
        )


def parse_fingerprint(text: str) -> str:
    """Return a SHA-256 fingerprint in hex. It may be written as browsers and OpenSSL show it."""
    digits = re.sub(r"^sha256[:=]|[:\s]", "", text.strip().lower())
    if not re.fullmatch("[0-9a-f]{64}", digits):
        raise InvalidArgument(
            "a CA's fingerprint has 64 hexadecimal digits: `skep cluster tls --status` shows it"
        )
    return digits


def parse_ca(content: bytes) -> ClusterCa | None:
    """Return the certificate in a PEM text; None unless it holds exactly one."""
    try:
        der = ssl.PEM_cert_to_DER_cert(content.decode("ascii"))
        # Encode it again: the fingerprint covers only `der`, so nothing else may be trusted.
        pem = ssl.DER_cert_to_PEM_cert(der)
        create_client_context(pem.encode())  # fails unless OpenSSL can load it
    except ValueError:
        return None
    is_single = content.count(b"-----BEGIN") == 1
    return ClusterCa(pem, hashlib.sha256(der).hexdigest()) if is_single else None


def fetch_ca(endpoint: Endpoint) -> ClusterCa | None:
    """Return the CA that a server claims to have, unverified; None if it has its own certificate.

    The request carries no credential. Errors: Unavailable; Conflict for a worker.
    """
    request = f"GET {endpoint.path}{CA_PATH} HTTP/1.1\r\nHost: {endpoint.authority}\r\n\r\n"
    unverified = replace(endpoint, tls=TlsFiles(should_verify=False))
    try:
        with closing(DaemonStream(unverified, timeout_s=_TIMEOUT_S)) as stream:
            stream.sendall(request.encode())
            response = HTTPResponse(stream, method="GET")  # type: ignore[arg-type] # needs only makefile
            response.begin()
            content = response.read(_MAX_RESPONSE_BYTES)
    except (HTTPException, Unauthenticated):  # it may demand a client certificate
        return None
    except Unavailable as error:
        if isinstance(error.__cause__, ConnectionResetError | BrokenPipeError):
            return None  # the reset may have overtaken that demand
        raise
    if response.status == Conflict.http:
        raise Conflict(f"{endpoint} is a worker: name a manager, and this node with --worker")
    return parse_ca(content) if response.status == 200 else None


def fetch_pinned_ca(endpoint: Endpoint, fingerprint: str, source: str) -> ClusterCa:
    """Return a manager's CA, if it has the fingerprint that `source` names. Errors: SkepError."""
    if (ca := fetch_ca(endpoint)) is None:
        raise SkepError(
            f"{endpoint} has no certificate from `skep cluster tls`, so {source} cannot verify "
            "it: give its CA with --tlscacert"
        )
    if ca.fingerprint != fingerprint:
        raise FingerprintMismatch(endpoint, ca, source)
    return ca
