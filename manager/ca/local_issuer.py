"""The built-in CA: creates root certificates, and signs CSRs with the cluster's root key."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import lru_cache

import structlog
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from manager.ca.core.signer import SigningCa
from manager.ca.issuer import RootKeyPair
from skep.api.cluster_errors import InvalidSpec
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    build_key_usage,
    create_builder,
    describe_weak_key,
    is_ca,
    is_issued_by,
    load_certificate,
    load_chain,
    to_der,
    to_pem,
    verify_csr,
)
from skep.pki.errors import BadCertificate, RootExpired
from skep.pki.keys import key_to_pem, new_key
from skep.pki.tokens import new_join_token, root_digest

log = structlog.get_logger(__name__)

ROOT_NAME = "swarm-ca"
_BACKDATE = timedelta(hours=1)
_ROOT_VALIDITY = timedelta(days=20 * 365)
_MIN_ROOT_VALIDITY = timedelta(days=365)
_MIN_VALIDITY = timedelta(hours=1)
_REDATED_VALIDITY = timedelta(days=1)
_NS_PER_US = 1000


class LocalIssuer:
    """Implements `Issuer`. `now` returns the wall clock time."""

    def __init__(self, now: Callable[[], datetime] = lambda: datetime.now(UTC)) -> None:
        self._now = now

    def new_root(self, predecessor: str = "") -> RootKeyPair:
        """Generate a self-signed root CA, valid for 20 years.

        It starts with its predecessor, so that it stays valid if the clocks are set back.
        """
        key = new_key()
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, ROOT_NAME)])
        now = self._now()
        start = now - _BACKDATE
        if predecessor:
            start = min(start, load_certificate(predecessor.encode()).not_valid_before_utc)
        builder = _create_ca_builder(name, key.public_key(), start, now + _ROOT_VALIDITY)
        certificate = builder.issuer_name(name).sign(key, hashes.SHA256())
        return RootKeyPair(to_pem(certificate).decode(), key_to_pem(key).decode())

    def validate_root(self, certificate: str, key: str) -> RootKeyPair:
        """Validate a user-supplied root CA; return it in normalised form. Errors: InvalidSpec."""
        try:
            chain = load_chain(certificate.encode())
        except BadCertificate as cause:
            raise InvalidSpec("the CA certificate is not a certificate in PEM form") from cause
        if len(chain) > 1:
            raise InvalidSpec("the desired CA certificate cannot contain multiple certificates")
        root = chain[0]
        if not is_ca(root) or not is_issued_by(root, root):
            raise InvalidSpec("the CA certificate is not a self-signed authority's")
        if root.not_valid_after_utc < self._now() + _MIN_ROOT_VALIDITY:
            raise InvalidSpec("CA certificate expires too soon: it must last for a year at least")
        if key and _load_signing_key(key).public_key() != root.public_key():
            raise InvalidSpec("the signing CA key is not that of the signing CA certificate")
        if weakness := describe_weak_key(root):  # only warn, since earlier releases accept it
            log.warning("ca.weak_root", key=weakness, remedy="docker swarm ca --rotate")
        return RootKeyPair(to_pem(root).decode(), key)

    def cross_sign(self, new_root: str, old_root: RootKeyPair) -> str:
        """Return a certificate for the new root's name and key, signed by the old root."""
        certificate = load_certificate(new_root.encode())
        signer = load_certificate(old_root.certificate.encode())
        builder = _create_ca_builder(
            certificate.subject,
            certificate.public_key(),
            min(self._now() - _BACKDATE, signer.not_valid_before_utc),
            min(certificate.not_valid_after_utc, signer.not_valid_after_utc),
        )
        return to_pem(_sign(builder, signer, old_root.key)).decode()

    def issue(self, signer: SigningCa, csr: bytes, identity: Identity, validity_ns: int) -> bytes:
        """Sign a CSR for the given identity; return the PEM chain."""
        root = load_certificate(signer.certificate.encode())
        key = verify_csr(csr)
        now = self._now()
        if root.not_valid_after_utc < now:
            raise RootExpired(root.not_valid_after_utc)
        validity = max(timedelta(microseconds=validity_ns // _NS_PER_US), _MIN_VALIDITY)
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if identity.role is CertificateRole.MANAGER:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        names = [x509.DNSName(identity.role), x509.DNSName(identity.node_id)]
        builder = (
            create_builder(
                identity.subject(), key, now - _BACKDATE, _compute_expiry(now, validity, root)
            )
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(build_key_usage(can_sign_certificates=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
        )
        return to_pem(_sign(builder, root, signer.key)) + signer.cross_signed.encode()

    def redate(self, signer: SigningCa, chain: bytes, now: datetime) -> bytes:
        """Return a chain with the same identity and key, whose dates include `now` and a day.

        An earlier start stays, since a later one would be taken for a promotion.
        """
        leaf, root = load_certificate(chain), load_certificate(signer.certificate.encode())
        start = min(leaf.not_valid_before_utc, now - _BACKDATE)
        expiry = max(leaf.not_valid_after_utc, now + _REDATED_VALIDITY)
        builder = create_builder(leaf.subject, leaf.public_key(), start, expiry)
        for extension in leaf.extensions:
            if not isinstance(extension.value, x509.AuthorityKeyIdentifier):
                builder = builder.add_extension(extension.value, extension.critical)
        return to_pem(_sign(builder, root, signer.key)) + signer.cross_signed.encode()

    def digest(self, certificate: str) -> str:
        """Return the hex SHA-256 digest of a root certificate, as used in join tokens."""
        return root_digest(to_der(load_certificate(certificate.encode()))).hex()

    def new_token(self, certificate: str) -> str:
        """Generate a join token for this root certificate, with a new random secret."""
        return new_join_token(to_der(load_certificate(certificate.encode()))).text()

    def has_issued(self, certificate: str, chain: bytes) -> bool:
        """Return whether the root's key signed the first certificate of the chain."""
        return is_issued_by(load_certificate(chain), load_certificate(certificate.encode()))


def _compute_expiry(now: datetime, validity: timedelta, root: x509.Certificate) -> datetime:
    try:
        return min(now + validity, root.not_valid_after_utc)
    except OverflowError:
        return root.not_valid_after_utc


def _create_ca_builder(
    name: x509.Name, key: CertificatePublicKeyTypes, not_before: datetime, not_after: datetime
) -> x509.CertificateBuilder:
    return (
        create_builder(name, key, not_before, not_after)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(build_key_usage(can_sign_certificates=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )


def _sign(builder: x509.CertificateBuilder, issuer: x509.Certificate, key: str) -> x509.Certificate:
    """Sign the certificate. Add an authority key identifier, since two roots may share a name."""
    return (
        builder.issuer_name(issuer.subject)
        .add_extension(_build_authority_key_id(issuer), critical=False)
        .sign(_load_signing_key(key), hashes.SHA256())
    )


def _build_authority_key_id(issuer: x509.Certificate) -> x509.AuthorityKeyIdentifier:
    try:
        extension = issuer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
    except x509.ExtensionNotFound:
        return x509.AuthorityKeyIdentifier.from_issuer_public_key(
            issuer.public_key()  # type: ignore[arg-type]  # a key that `validate_root` accepted
        )
    return x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(extension.value)


@lru_cache(maxsize=1)  # loading validates the key, which takes 50 ms for RSA
def _load_signing_key(pem: str) -> ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey:
    try:
        key = serialization.load_pem_private_key(pem.encode(), None)
    except (ValueError, TypeError):
        raise InvalidSpec("the signing CA key is not an unencrypted private key in PEM") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise InvalidSpec("the signing CA key must be an ECDSA or RSA key")
    return key
