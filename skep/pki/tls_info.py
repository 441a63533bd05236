"""The `TLSInfo` of the API: the CA that issued the nodes' certificates."""

from __future__ import annotations

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from skep.api.types.nodes import TLSInfo
from skep.pki.certificates import load_certificate


def tls_info(root_pem: bytes) -> TLSInfo:
    """Return a root's `TLSInfo`: its PEM, and its subject and public key in DER."""
    root = load_certificate(root_pem)
    return TLSInfo(
        TrustRoot=root_pem.decode(),
        CertIssuerSubject=root.subject.public_bytes(),
        CertIssuerPublicKey=root.public_key().public_bytes(
            Encoding.DER, PublicFormat.SubjectPublicKeyInfo
        ),
    )
