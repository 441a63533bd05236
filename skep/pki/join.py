"""Credentials for joining a cluster: a certificate derived from the join token, and a stored CSR.

Managers require mutual TLS, but a joining node has no certificate yet. Both peers therefore derive
a key from the secret (HKDF), and a CA from that key. Managers trust this CA, and the node uses it
to issue itself a certificate. A peer without a valid token fails the handshake, and the secret
itself is sent only to a manager whose root was verified. The certificate effectively never expires,
because a node's clock may be wrong; rotating the token revokes it.
"""

from __future__ import annotations

import datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from skep.pki.certificates import CertificateRole, create_builder, new_csr, to_pem
from skep.pki.channels import Credentials
from skep.pki.keys import key_to_pem, new_key
from skep.pki.tokens import JoinToken
from skep.process.atomic_files import replace_file

_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_SEED_BYTES = 48  # 128 bits more than the order, which makes modulo bias negligible
_NOT_BEFORE = datetime.datetime(2000, 1, 1, tzinfo=datetime.UTC)
_NOT_AFTER = datetime.datetime(9999, 12, 31, tzinfo=datetime.UTC)

_CSR_FILE = "joining.pem"
_CSR_PEM_HEADER = b"-----BEGIN CERTIFICATE REQUEST-----"


def derive_join_ca(token: JoinToken) -> x509.Certificate:
    """Return the CA that managers trust while the token is valid."""
    return _build_ca_certificate(_derive_key(token))


def derive_join_credentials(token: JoinToken, root_pem: bytes) -> Credentials:
    """Return a joining node's credentials: a certificate from the token, and the root to trust."""
    ca_key = _derive_key(token)
    ca = _build_ca_certificate(ca_key)
    key = new_key()
    certificate = (
        create_builder(_build_subject("joining node"), key.public_key(), _NOT_BEFORE, _NOT_AFTER)
        .issuer_name(ca.subject)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
        .add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()),
            critical=False,
        )
        .sign(ca_key, hashes.SHA256())
    )
    return Credentials(roots=root_pem, chain=to_pem(certificate), key=key_to_pem(key))


def _derive_key(token: JoinToken) -> ec.EllipticCurvePrivateKey:
    kdf = HKDF(hashes.SHA256(), _SEED_BYTES, salt=None, info=b"skep join authority 1")
    number = int.from_bytes(kdf.derive(token.secret.encode()))
    return ec.derive_private_key(number % (_P256_ORDER - 1) + 1, ec.SECP256R1())


def _build_ca_certificate(key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    """Return the self-signed CA certificate of the derived key.

    Its subject contains the key's fingerprint, so that successive tokens never share a subject.
    """
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = _build_subject(identifier.digest.hex())
    return (
        create_builder(name, key.public_key(), _NOT_BEFORE, _NOT_AFTER)
        .issuer_name(name)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )


def _build_subject(common_name: str) -> x509.Name:
    return x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, CertificateRole.JOIN),
            x509.NameAttribute(NameOID.COMMON_NAME, common_name),
        ]
    )


def load_or_create_join_csr(directory: Path) -> tuple[bytes, bytes]:
    """Return the key and the CSR in PEM; the first call creates them."""
    path = directory / _CSR_FILE
    try:
        key, csr_header, csr_body = path.read_bytes().partition(_CSR_PEM_HEADER)
    except FileNotFoundError:
        private_key = new_key()
        key, csr = key_to_pem(private_key), new_csr(private_key)
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_file(path, key + csr)
        return key, csr
    return key, csr_header + csr_body


def delete_join_csr(directory: Path) -> None:
    """Delete the key and the CSR, once the certificate is stored."""
    (directory / _CSR_FILE).unlink(missing_ok=True)
