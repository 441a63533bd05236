"""Mutual TLS with the `ssl` module: a node's credentials, and the certificates of its peer."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Any

from cryptography import x509

from skep.pki.channels import Credentials
from skep.pki.errors import BadCertificate
from skep.process.memory_files import open_memory_file

_ENCODING_DER = 2  # the value of `_ssl.ENCODING_DER`


def load_credentials(context: ssl.SSLContext, credentials: Credentials) -> None:
    """Load a certificate into a TLS context without writing its key to disk."""
    with open_memory_file(credentials.chain + credentials.key) as path:
        context.load_cert_chain(path)


def create_cluster_context(
    *, is_server: bool = False, extra_protocols: Sequence[str] = ()
) -> ssl.SSLContext:
    """Return a context for the managers' port, without certificates: TLS 1.3 and HTTP/2."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    # A user's root may have an RSA key of 1,024 bits, which grpcio accepts and Python's default
    # security level rejects. Level 1 enables no extra cipher or key exchange in TLS 1.3.
    context.set_ciphers("DEFAULT:@SECLEVEL=1")
    context.set_alpn_protocols(["h2", *extra_protocols])
    return context


def build_client_context(
    credentials: Credentials, extra_protocols: Sequence[str] = ()
) -> ssl.SSLContext:
    """Return the context of an HTTP/2 client that trusts only the cluster's roots."""
    context = create_cluster_context(extra_protocols=extra_protocols)
    context.load_verify_locations(cadata=credentials.roots.decode())
    load_credentials(context, credentials)
    return context


def get_peer_chain(connection: Any) -> list[x509.Certificate]:
    """Return the certificates that the peer of an SSLSocket or SSLObject sent, leaf first.

    Errors:  BadCertificate.
    """
    return _read_chain(connection, "get_unverified_chain")


def get_verified_chain(connection: Any) -> list[x509.Certificate]:
    """Return the chain that the handshake verified, from the peer's certificate to a trusted one.

    Errors:  BadCertificate.
    """
    is_verified = connection.context.verify_mode == ssl.CERT_REQUIRED
    return _read_chain(connection, "get_verified_chain") if is_verified else []


def _read_chain(connection: Any, getter: str) -> list[x509.Certificate]:
    if hasattr(connection, getter):  # public from Python 3.13 on
        encoded = getattr(connection, getter)()
    else:
        chain = getattr(connection._sslobj, getter)()  # noqa: SLF001 - Python 3.11 and 3.12
        encoded = [certificate.public_bytes(_ENCODING_DER) for certificate in chain or ()]
    try:
        return [x509.load_der_x509_certificate(der) for der in encoded]
    except (ValueError, x509.InvalidVersion) as cause:
        raise BadCertificate("the peer's chain has a malformed certificate") from cause
