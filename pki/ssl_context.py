"""Mutual TLS with the `ssl` module: a node's credentials, and the certificates of its peer."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Any

from cryptography import x509

from pki.channels import Credentials
from process.memory_files import open_memory_file

_ENCODING_DER = 2  # the value of `_ssl.ENCODING_DER`


def load_credentials(context: ssl.SSLContext, credentials: Credentials) -> None:
    """Load a certificate into a TLS context without writing its key to disk."""
    with open_memory_file(credentials.chain + credentials.key) as path:
        context.load_cert_chain(path)


def build_client_context(
    credentials: Credentials, extra_protocols: Sequence[str] = ()
) -> ssl.SSLContext:
    """Return the context of an HTTP/2 client that trusts only the cluster's roots."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_verify_locations(cadata=credentials.roots.decode())
    context.set_alpn_protocols(["h2", *extra_protocols])
    load_credentials(context, credentials)
    return context


def get_peer_chain(connection: Any) -> list[x509.Certificate]:
    """Return the certificates that the peer of an SSLSocket or SSLObject sent, its own first."""
    if hasattr(connection, "get_unverified_chain"):  # public from Python 3.13 on
        encoded = connection.get_unverified_chain()
    else:
        chain = connection._sslobj.get_unverified_chain()  # noqa: SLF001 - Python 3.11 and 3.12
        encoded = [certificate.public_bytes(_ENCODING_DER) for certificate in chain or ()]
    return [x509.load_der_x509_certificate(der) for der in encoded]
