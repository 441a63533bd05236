"""Diagnose a failed TLS handshake with a manager, which gRPC reports only as a closed connection.

A second handshake with the `ssl` module shows which peer rejected the other's certificate.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from contextlib import suppress
from datetime import UTC, datetime

from skep.api.errors import SkepError, Unavailable
from skep.pki.certificates import MANAGER_NAME, load_certificate, load_chain
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate, CertificateExpired, RootExpired
from skep.pki.ssl_context import build_client_context

_X509_V_ERR_CERT_NOT_YET_VALID = 9
_X509_V_ERR_CERT_HAS_EXPIRED = 10


class CertificateRejected(BadCertificate):
    """The managers no longer accept the node's certificate."""

    def __init__(self, address: str) -> None:
        super().__init__(
            f"the manager at {address} does not accept this node's certificate: "
            "the node was removed, or the root certificate was rotated while the node was away"
        )


class UntrustedManager(BadCertificate):
    """The node does not trust the manager's certificate."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(
            f"the server at {address} is not a manager that this node trusts ({reason}): it "
            "belongs to another swarm, or the root certificate was rotated while the node was away"
        )


class PostdatedManager(Unavailable):
    """The manager's certificate is not valid yet. That is no reason to leave the swarm."""

    def __init__(self, address: str) -> None:
        super().__init__(
            f"the certificate of the manager at {address} is not yet valid: this node's clock is "
            "behind, or the leader's was ahead. Synchronize the clocks; a manager from release "
            "0.5.0 on then replaces its certificate"
        )


class ExpiredManager(Unavailable):
    """The manager's certificate has expired. That is no reason to leave the swarm either."""

    def __init__(self, address: str) -> None:
        super().__init__(
            f"the certificate of the manager at {address} has expired, or this node's clock is "
            "ahead. A manager from release 0.6.0 on replaces it once it is unlocked, and has the "
            "root's key or an answer of its external CA"
        )


async def diagnose_handshake(
    address: str, credentials: Credentials, timeout_s: float = 3
) -> SkepError | None:
    """Return why a connection fails; None if certificates are not the reason."""
    try:
        async with asyncio.timeout(timeout_s):
            error = await asyncio.to_thread(_diagnose, address, credentials, timeout_s)
    except (OSError, TimeoutError, ValueError):
        return None
    now = datetime.now(UTC)
    if isinstance(error, ExpiredManager):
        expiry = max(root.not_valid_after_utc for root in load_chain(credentials.roots))
        return RootExpired(expiry) if expiry < now else error
    # Managers up to 0.5.0 reject an expired certificate in the handshake.
    expiry = load_certificate(credentials.chain).not_valid_after_utc
    is_expired = isinstance(error, CertificateRejected) and expiry < now
    return CertificateExpired(expiry) if is_expired else error


def _diagnose(address: str, credentials: Credentials, timeout_s: float) -> SkepError | None:
    # Managers up to 0.2.0 reject a certificate by closing the connection without an alert. A busy
    # or stopping manager may also close a connection, but rarely twice in a row, so try twice.
    for _ in range(2):
        with suppress(EOFError):
            return _try_handshake(address, credentials, timeout_s)
    return CertificateRejected(address)


def _try_handshake(address: str, credentials: Credentials, timeout_s: float) -> SkepError | None:
    """Attempt a blocking handshake; the event loop's TLS would log a traceback if it is aborted.

    Errors:  EOFError if the manager closes the connection after the handshake; OSError.
    """
    host, _, port = address.rpartition(":")
    with socket.create_connection((host.strip("[]"), int(port)), timeout_s) as tcp_socket:
        context = build_client_context(credentials)
        try:
            tls_socket = context.wrap_socket(tcp_socket, server_hostname=MANAGER_NAME)
        except ssl.SSLCertVerificationError as cause:
            if cause.verify_code == _X509_V_ERR_CERT_NOT_YET_VALID:
                return PostdatedManager(address)
            if cause.verify_code == _X509_V_ERR_CERT_HAS_EXPIRED:
                return ExpiredManager(address)
            return UntrustedManager(address, cause.verify_message)
        with tls_socket:
            # In TLS 1.3, the client learns that its certificate was rejected at the first read.
            try:
                if not tls_socket.recv(1):
                    raise EOFError
            except ssl.SSLError:
                return CertificateRejected(address)
    return None
