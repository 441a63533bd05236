"""Certificates for host names, as a user would put them into a secret."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)


@dataclass(frozen=True)
class WebCertificate:
    """A chain, leaf first, and the leaf's key, in PEM."""

    chain: bytes
    key: bytes

    @property
    def pem(self) -> bytes:
        """Both in one text."""
        return self.chain + self.key


def make_certificate(
    *names: str,
    key: PrivateKeyTypes | None = None,
    issuer: WebCertificate | None = None,
    start_ns: int | None = None,
    days: float = 90,
    has_alternative_names: bool = True,
    is_authority: bool = False,
    extra_extensions: Sequence[x509.ExtensionType] = (),
) -> WebCertificate:
    """Return a certificate for names or addresses; without an issuer it is its own root."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    start = datetime.now(UTC) - timedelta(hours=1)
    if start_ns is not None:
        start = datetime.fromtimestamp(start_ns // 10**9, UTC)
    subject = x509.Name([x509.NameAttribute(x509.OID_COMMON_NAME, names[0])])
    signer = load_pem_private_key(issuer.key, None) if issuer else key
    builder = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(x509.load_pem_x509_certificate(issuer.chain).subject if issuer else subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(start + timedelta(days=days))
    )
    extensions = [
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
    ]
    if is_authority:
        extensions.append(x509.BasicConstraints(ca=True, path_length=None))
    elif has_alternative_names:
        extensions.append(x509.SubjectAlternativeName(map(_general_name, names)))
    for extension in (*extensions, *extra_extensions):
        builder = builder.add_extension(extension, critical=False)
    leaf = builder.sign(signer, hashes.SHA256()).public_bytes(Encoding.PEM)
    return WebCertificate(
        leaf + (issuer.chain if issuer else b""),
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
    )


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)
