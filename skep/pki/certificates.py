"""X.509 certificates and certificate signing requests (CSRs) of nodes.

    O = cluster id    OU = swarm-manager or swarm-worker    CN = node id

Only the public key of a CSR is used; the manager sets the subject.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from datetime import datetime, timedelta
from enum import StrEnum

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import NameOID
from msgspec import Struct

from skep.api.types.nodes import TLSInfo
from skep.pki.errors import BadCertificate, BadSigningRequest

_MIN_RSA_BITS = 2048

MANAGER_NAME = "swarm-manager"  # a DNS name in every manager's certificate, and in no other
_CSR_LIMIT_BYTES = 16 << 10
_CHAIN_LIMIT_BYTES = 256 << 10

# Certificates are backdated to tolerate clock skew; that period is not counted as lifetime.
_BACKDATE = timedelta(hours=1)
_MIN_LIFETIME_FRACTION = 0.5
_JITTER_FRACTION = 0.3


class CertificateRole(StrEnum):
    """The role in a certificate's OU. JOIN marks certificates derived from a join token."""

    MANAGER = "swarm-manager"
    WORKER = "swarm-worker"
    JOIN = "swarm-join"


class Identity(Struct, frozen=True):
    """The cluster, role and node that a certificate names."""

    node_id: str
    role: CertificateRole
    cluster_id: str

    def subject(self) -> x509.Name:
        """Return the certificate's subject."""
        return x509.Name(
            [
                x509.NameAttribute(NameOID.ORGANIZATION_NAME, self.cluster_id),
                x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, self.role),
                x509.NameAttribute(NameOID.COMMON_NAME, self.node_id),
            ]
        )


def parse_identity(certificate: x509.Certificate) -> Identity:
    """Return the identity in a certificate's subject, without verifying the signature.

    Errors:  BadCertificate for a missing or repeated attribute, or an unknown role.
    """
    subject = certificate.subject
    try:
        role = CertificateRole(_get_single_attribute(subject, NameOID.ORGANIZATIONAL_UNIT_NAME))
    except ValueError:
        raise BadCertificate("the certificate has an unknown role") from None
    if role is CertificateRole.JOIN:
        raise BadCertificate("a join certificate does not identify a node")
    return Identity(
        _get_single_attribute(subject, NameOID.COMMON_NAME),
        role,
        _get_single_attribute(subject, NameOID.ORGANIZATION_NAME),
    )


def _get_single_attribute(name: x509.Name, oid: x509.ObjectIdentifier) -> str:
    values = name.get_attributes_for_oid(oid)
    if len(values) != 1 or not isinstance(values[0].value, str) or not values[0].value:
        raise BadCertificate("the certificate's subject does not identify a node")
    return values[0].value


def load_chain(pem: bytes) -> list[x509.Certificate]:
    """Parse a PEM bundle into its certificates, in order. Errors: BadCertificate."""
    if len(pem) > _CHAIN_LIMIT_BYTES:
        raise BadCertificate("the certificate chain is too large")
    try:
        return x509.load_pem_x509_certificates(pem)
    except (ValueError, UnsupportedAlgorithm) as cause:
        raise BadCertificate("no valid PEM certificate found") from cause


def load_certificate(pem: bytes) -> x509.Certificate:
    """Return the first certificate of a PEM text."""
    return load_chain(pem)[0]


def to_pem(*certificates: x509.Certificate) -> bytes:
    """Return certificates as PEM, one after another."""
    return b"".join(
        certificate.public_bytes(serialization.Encoding.PEM) for certificate in certificates
    )


def to_der(certificate: x509.Certificate) -> bytes:
    """Return a certificate as DER, the encoding used for digests."""
    return certificate.public_bytes(serialization.Encoding.DER)


def compute_key_digest(certificate: x509.Certificate) -> str:
    """Return a digest of a certificate's public key, in hex."""
    key = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(key).hexdigest()


def is_valid_at(certificate: x509.Certificate, now: datetime) -> bool:
    """Return whether a time is within a certificate's dates."""
    return certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc


def is_issued_by(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    """Return whether the issuer's key signed the certificate, and the names match."""
    try:
        certificate.verify_directly_issued_by(issuer)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def find_issuer(
    certificate: x509.Certificate, roots: Sequence[x509.Certificate]
) -> x509.Certificate | None:
    """Return the root that signed the certificate, or None."""
    return next((root for root in roots if is_issued_by(certificate, root)), None)


def is_ca(certificate: x509.Certificate) -> bool:
    """Return whether a certificate belongs to a CA, and so may sign others."""
    try:
        extension = certificate.extensions.get_extension_for_class(x509.BasicConstraints)
    except (x509.ExtensionNotFound, ValueError):
        return False
    return extension.value.ca


def describe_weak_key(certificate: x509.Certificate) -> str:
    """Describe a key that OpenSSL refuses at the usual security level; "" for any other key."""
    key = certificate.public_key()
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < _MIN_RSA_BITS:
        return f"an RSA key of {key.key_size} bits"
    return ""


def create_builder(
    subject: x509.Name, key: CertificatePublicKeyTypes, not_before: datetime, not_after: datetime
) -> x509.CertificateBuilder:
    """Return a builder for a certificate with a random serial number."""
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(not_before)
        .not_valid_after(not_after)
    )


def build_key_usage(*, can_sign_certificates: bool) -> x509.KeyUsage:
    """Return the key usage of a CA, or of a certificate for TLS."""
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=can_sign_certificates,
        crl_sign=can_sign_certificates,
        encipher_only=False,
        decipher_only=False,
    )


def new_csr(key: ec.EllipticCurvePrivateKey) -> bytes:
    """Return a CSR in PEM. Its subject is empty, so it only proves possession of the key."""
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


def verify_csr(pem: bytes) -> ec.EllipticCurvePublicKey:
    """Verify a CSR's signature and return its public key; all other fields are ignored.

    Errors:  BadSigningRequest if it is invalid, too large, not signed by its own key, or the key is
             not on P-256.
    """
    if len(pem) > _CSR_LIMIT_BYTES:
        raise BadSigningRequest(f"it is larger than {_CSR_LIMIT_BYTES} bytes")
    try:
        csr = x509.load_pem_x509_csr(pem)
        is_signature_valid = csr.is_signature_valid
        key = csr.public_key()
    except (ValueError, TypeError, UnsupportedAlgorithm) as cause:
        raise BadSigningRequest("it is not a PEM-encoded CSR") from cause
    if not is_signature_valid:
        raise BadSigningRequest("its signature does not match its public key")
    if not isinstance(key, ec.EllipticCurvePublicKey) or key.curve.name != "secp256r1":
        raise BadSigningRequest("its key is not an elliptic curve key on P-256")
    return key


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


def compute_renewal_time(not_before: datetime, not_after: datetime, jitter: float) -> datetime:
    """Return when to renew a certificate with these dates: after 50 to 80 % of its lifetime.

    `jitter` is a random number in [0, 1). The certificate is assumed to be backdated by one hour,
    or by a third of its validity period if that is shorter.
    """
    validity_period = not_after - not_before
    issued_at = not_before + min(_BACKDATE, validity_period / 3)
    return issued_at + (not_after - issued_at) * (
        _MIN_LIFETIME_FRACTION + _JITTER_FRACTION * jitter
    )
