"""Fetch a cluster's root CA certificate, and verify it against the digest in the join token.

This also distinguishes a rejected token from an unreachable manager. After the handshake, a manager
that rejects the token sends a TLS alert (up to 0.2.0, it only closes the connection); otherwise it
sends its HTTP/2 connection preface.
"""

from __future__ import annotations

import asyncio
import os
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import UTC, datetime
from typing import TypeVar

from cryptography import x509

from skep.api.errors import Unauthenticated, Unavailable
from skep.api.swarm_errors import FingerprintMismatch, InvalidJoinToken
from skep.pki.certificates import to_der, to_pem
from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate, ManagerUnreachable
from skep.pki.join import derive_join_credentials
from skep.pki.ssl_context import create_cluster_context, get_peer_chain, load_credentials
from skep.pki.tokens import JoinToken, root_digest

ChannelT = TypeVar("ChannelT")


async def fetch_root(address: str, token: JoinToken, timeout_s: float = 10) -> bytes:
    """Return the PEM root certificate of the cluster at host:port, checked against the token.

    Errors:  ManagerUnreachable if no manager responds; FingerprintMismatch if no certificate
             matches the token; InvalidJoinToken if the managers reject the token; BadCertificate
             if the local time is outside the certificate's validity period.
    """
    try:
        async with asyncio.timeout(timeout_s):
            return await _fetch(address, token)
    except TimeoutError:
        reason = f"no answer within {timeout_s:g} s"
        raise ManagerUnreachable(address, reason) from None
    except (OSError, EOFError) as cause:
        raise ManagerUnreachable(address, _describe_failure(cause)) from cause


async def _fetch(address: str, token: JoinToken) -> bytes:
    host, _, port = address.rpartition(":")
    if not port.isdecimal():
        raise ManagerUnreachable(address, "the address has no port")
    context = _create_unverified_context(derive_join_credentials(token, b""))
    reader, writer = await asyncio.open_connection(host.strip("[]"), int(port), ssl=context)
    try:
        root = _get_pinned_root(get_peer_chain(writer.get_extra_info("ssl_object")), token)
        try:
            first_byte = await reader.read(1)
        except (ssl.SSLError, ConnectionError):
            raise InvalidJoinToken from None
        if not first_byte:
            raise InvalidJoinToken
    finally:
        writer.transport.abort()
    _check_validity(root)
    return to_pem(root)


def _describe_failure(cause: OSError | EOFError) -> str:
    if isinstance(cause, ssl.SSLError | EOFError):
        return "the TLS handshake failed; the server may not be a manager"
    if cause.errno is not None and cause.errno > 0:
        return os.strerror(cause.errno)
    return str(cause) or "the connection was lost"


def _create_unverified_context(credentials: Credentials) -> ssl.SSLContext:
    """Return a client context without verification, since the digest is a stricter check.

    It requires TLS 1.3, where the client's handshake completes before the manager verifies the
    client's certificate, so the manager's chain is available even if the token is rejected.
    """
    context = create_cluster_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    load_credentials(context, credentials)
    return context


def _get_pinned_root(chain: list[x509.Certificate], token: JoinToken) -> x509.Certificate:
    for certificate in chain:
        if root_digest(to_der(certificate)) == token.root_digest:
            return certificate
    raise FingerprintMismatch(token.root_digest.hex())


def _check_validity(root: x509.Certificate) -> None:
    now = datetime.now(UTC)
    not_before, not_after = root.not_valid_before_utc, root.not_valid_after_utc
    if not not_before <= now <= not_after:
        raise BadCertificate(
            f"the cluster's root certificate is valid from {not_before:%F %T} to "
            f"{not_after:%F %T} UTC, and this machine's clock says {now:%F %T} UTC: set the clock, "
            "then join again"
        )


@asynccontextmanager
async def open_join_channel(
    address: str,
    token: JoinToken,
    open_channel: Callable[[str, Credentials], AbstractAsyncContextManager[ChannelT]],
) -> AsyncIterator[ChannelT]:
    """Open a channel to the manager at host:port, trusting only the root that the token pins.

    Errors:  as for `fetch_root`; InvalidJoinToken if the token is rotated while it is in use.
    """
    root = await fetch_root(address, token)
    try:
        async with open_channel(address, derive_join_credentials(token, root)) as channel:
            yield channel
    except (Unavailable, Unauthenticated):
        # gRPC reports a token that was just rotated as a closed socket or an unknown certificate.
        # Fetching the root again raises the more specific InvalidJoinToken in that case.
        await fetch_root(address, token)
        raise
