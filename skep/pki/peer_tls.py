"""Mutual TLS between any two nodes.

A worker's certificate is valid only for clients. So a server makes a certificate of its own, and
clients get its fingerprint from the leader. A client shows its node certificate.
"""

from __future__ import annotations

import hashlib
import ssl
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.x509.oid import NameOID

from skep.pki.certificates import create_builder, parse_identity, to_pem
from skep.pki.channels import Credentials
from skep.pki.keys import key_to_pem, new_key
from skep.pki.ssl_context import create_cluster_context, load_credentials

_SUBJECT = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "skep peer")])
_NOT_BEFORE = datetime(2000, 1, 1, tzinfo=UTC)
_NOT_AFTER = datetime(9999, 12, 31, tzinfo=UTC)


class ServerIdentity:
    """A new self-signed certificate, whose key exists only in memory."""

    def __init__(self) -> None:
        key = new_key()
        builder = create_builder(_SUBJECT, key.public_key(), _NOT_BEFORE, _NOT_AFTER)
        certificate = builder.issuer_name(_SUBJECT).sign(key, SHA256())
        self.fingerprint = certificate.fingerprint(SHA256())
        self._credentials = Credentials(roots=b"", chain=to_pem(certificate), key=key_to_pem(key))

    def build_context(self, roots: bytes) -> ssl.SSLContext:
        """Return the context of a server that admits only clients that these roots have signed."""
        context = create_cluster_context(is_server=True)
        context.verify_mode = ssl.CERT_REQUIRED
        context.num_tickets = 0  # a resumed session would skip certificate verification
        context.load_verify_locations(cadata=roots.decode())
        load_credentials(context, self._credentials)
        return context


def build_peer_client_context(credentials: Credentials) -> ssl.SSLContext:
    """Return a client's context. The caller must check `get_server_fingerprint` before it sends."""
    context = create_cluster_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    load_credentials(context, credentials)
    return context


def get_server_fingerprint(connection: ssl.SSLObject) -> bytes:
    """Return the SHA-256 hash of the server's certificate."""
    return hashlib.sha256(connection.getpeercert(binary_form=True) or b"").digest()


def get_client_node_id(connection: ssl.SSLObject) -> str:
    """Return the id of the node whose certificate TLS has verified. Errors: BadCertificate."""
    certificate = x509.load_der_x509_certificate(connection.getpeercert(binary_form=True) or b"")
    return parse_identity(certificate).node_id
