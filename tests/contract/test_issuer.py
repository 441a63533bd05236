"""The cluster's own CA: subjects, validity, cross-signing, and validation of roots."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from manager.ca.core.signer import SigningCa
from manager.ca.issuer import RootKeyPair
from manager.ca.local_issuer import LocalIssuer
from skep.api.cluster_errors import InvalidSpec
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    is_issued_by,
    load_certificate,
    load_chain,
    new_csr,
    parse_identity,
    to_der,
)
from skep.pki.keys import key_to_pem, new_key
from skep.pki.tokens import parse_join_token, root_digest
from tests.support.authority import DAY, Authority, name

NOW = datetime(2030, 1, 1, tzinfo=UTC)
WORKER = Identity("node1", CertificateRole.WORKER, "cluster1")
MANAGER = Identity("node2", CertificateRole.MANAGER, "cluster1")
NINETY_DAYS_NS = 90 * 24 * 3600 * 10**9
HOUR = timedelta(hours=1)


@pytest.fixture
def issuer() -> LocalIssuer:
    """Return an issuer with a fixed clock."""
    return LocalIssuer(lambda: NOW)


def signer(root: RootKeyPair) -> SigningCa:
    """Return a signer that uses the root directly."""
    return SigningCa(root.certificate, root.key)


def issue_certificate(
    issuer: LocalIssuer, identity: Identity, validity_ns: int
) -> x509.Certificate:
    """Return a certificate signed by a new root."""
    chain = issuer.issue(signer(issuer.new_root()), new_csr(new_key()), identity, validity_ns)
    return load_certificate(chain)


def test_root_is_a_ca_valid_for_twenty_years(issuer: LocalIssuer) -> None:
    root = load_certificate(issuer.new_root().certificate.encode())

    assert is_issued_by(root, root)
    assert root.not_valid_before_utc == NOW - HOUR
    assert (root.not_valid_after_utc - NOW).days == 20 * 365
    constraints = root.extensions.get_extension_for_class(x509.BasicConstraints)
    assert constraints.critical
    assert constraints.value.ca


@pytest.mark.parametrize("identity", [WORKER, MANAGER])
def test_certificate_names_the_node_and_carries_its_key(
    issuer: LocalIssuer, identity: Identity
) -> None:
    root, key = issuer.new_root(), new_key()

    chain = issuer.issue(signer(root), new_csr(key), identity, NINETY_DAYS_NS)

    certificate = load_certificate(chain)
    assert identity == parse_identity(certificate)
    assert key.public_key() == certificate.public_key()
    assert issuer.has_issued(root.certificate, chain)
    assert not issuer.has_issued(issuer.new_root().certificate, chain)
    assert [
        certificate.not_valid_before_utc,
        certificate.not_valid_after_utc,
    ] == [NOW - HOUR, NOW + 90 * DAY]


def test_only_manager_certificates_allow_server_auth(issuer: LocalIssuer) -> None:
    """A stolen worker certificate cannot impersonate a manager."""
    worker, manager = (
        issue_certificate(issuer, identity, NINETY_DAYS_NS) for identity in (WORKER, MANAGER)
    )

    assert key_usages(worker) == [ExtendedKeyUsageOID.CLIENT_AUTH]
    assert {*key_usages(manager)} == {
        ExtendedKeyUsageOID.CLIENT_AUTH,
        ExtendedKeyUsageOID.SERVER_AUTH,
    }
    assert dns_names(worker) == ["swarm-worker", "node1"]
    assert dns_names(manager) == ["swarm-manager", "node2"]


def key_usages(certificate: x509.Certificate) -> list[x509.ObjectIdentifier]:
    """Return a certificate's extended key usages."""
    return list(certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)


def dns_names(certificate: x509.Certificate) -> list[str]:
    """Return a certificate's DNS names."""
    extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return extension.value.get_values_for_type(x509.DNSName)


def test_csr_cannot_choose_role_node_or_ca_flag(issuer: LocalIssuer) -> None:
    key = new_key()
    request = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(MANAGER.subject())
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("swarm-manager")]), critical=False)
        .sign(key, hashes.SHA256())
        .public_bytes(serialization.Encoding.PEM)
    )

    certificate = load_certificate(
        issuer.issue(signer(issuer.new_root()), request, WORKER, NINETY_DAYS_NS)
    )

    assert parse_identity(certificate) == WORKER
    assert dns_names(certificate) == ["swarm-worker", "node1"]
    assert not certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca


@pytest.mark.parametrize(
    ("validity_ns", "lifetime"),
    [(0, HOUR), (3_600_000_000_000, HOUR), (2**63 - 1, None), (24 * 3600 * 10**9, DAY)],
)
def test_validity_is_at_least_an_hour_and_capped_by_root(
    issuer: LocalIssuer, validity_ns: int, lifetime: timedelta | None
) -> None:
    root = issuer.new_root()
    chain = issuer.issue(signer(root), new_csr(new_key()), WORKER, validity_ns)

    end = load_certificate(root.certificate.encode()).not_valid_after_utc
    expected = end if lifetime is None else NOW + lifetime
    assert load_certificate(chain).not_valid_after_utc == expected


def test_cross_signed_root_bridges_old_and_new(issuer: LocalIssuer) -> None:
    old, new = issuer.new_root(), issuer.new_root()
    cross_signed = issuer.cross_sign(new.certificate, old)

    chain = issuer.issue(
        SigningCa(new.certificate, new.key, cross_signed),
        new_csr(new_key()),
        WORKER,
        NINETY_DAYS_NS,
    )

    leaf, intermediate = load_chain(chain)
    assert is_issued_by(leaf, intermediate)
    assert is_issued_by(intermediate, load_certificate(old.certificate.encode()))
    assert is_issued_by(leaf, load_certificate(new.certificate.encode()))


def test_token_pins_the_roots_digest(issuer: LocalIssuer) -> None:
    root = issuer.new_root()

    token = parse_join_token(issuer.new_token(root.certificate))

    digest = root_digest(to_der(load_certificate(root.certificate.encode())))
    assert digest == token.root_digest
    assert digest.hex() == issuer.digest(root.certificate)


def test_user_supplied_root_is_accepted_unchanged(issuer: LocalIssuer) -> None:
    supplied = issuer.new_root()

    assert supplied == issuer.validate_root(f"\n comment\n{supplied.certificate}", supplied.key)
    assert RootKeyPair(supplied.certificate) == issuer.validate_root(supplied.certificate, "")


def test_rsa_roots_sign_too(issuer: LocalIssuer) -> None:
    key = rsa.generate_private_key(65537, 2048)
    root = issuer.validate_root(self_signed(key), pem_of(key))

    chain = issuer.issue(signer(root), new_csr(new_key()), WORKER, NINETY_DAYS_NS)

    assert issuer.has_issued(root.certificate, chain)


def pem_of(
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey,
    encryption: serialization.KeySerializationEncryption | None = None,
) -> str:
    """Return a private key in PEM."""
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        encryption or serialization.NoEncryption(),
    ).decode()


def self_signed(
    key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey,
    *,
    is_ca: bool = True,
    validity: timedelta = 800 * DAY,
) -> str:
    """Return a self-signed certificate of any kind in PEM."""
    builder = (
        x509.CertificateBuilder(name(CN="mine"), name(CN="mine"), key.public_key())
        .serial_number(1)
        .not_valid_before(NOW - DAY)
        .not_valid_after(NOW + validity)
        .add_extension(x509.BasicConstraints(ca=is_ca, path_length=None), critical=True)
    )
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


def unusable_roots() -> dict[str, tuple[str, str]]:
    """Return invalid pairs of certificate and key, by their expected error message."""
    key, other = new_key(), new_key()
    good = self_signed(key)
    leaf = Authority().issue(WORKER).certificate.public_bytes(serialization.Encoding.PEM).decode()
    encrypted = serialization.BestAvailableEncryption(b"x")
    return {
        "not a certificate in PEM": ("garbage", ""),
        "cannot contain multiple": (good + good, ""),
        "not a self-signed authority": (self_signed(key, is_ca=False), ""),
        "self-signed authority's": (leaf, ""),
        "expires too soon": (self_signed(key, validity=300 * DAY), ""),
        "is not that of": (good, key_to_pem(other).decode()),
        "not an unencrypted private key": (good, pem_of(key, encrypted)),
        "unencrypted private key in PEM": (good, "garbage"),
        "must be an ECDSA or RSA key": (good, pem_of(ed25519.Ed25519PrivateKey.generate())),
    }


@pytest.mark.parametrize(
    ("message", "supplied"), unusable_roots().items(), ids=lambda value: value[:20]
)
def test_unusable_root_is_refused_and_says_why(
    issuer: LocalIssuer, message: str, supplied: tuple[str, str]
) -> None:
    with pytest.raises(InvalidSpec, match=message) as raised:
        issuer.validate_root(*supplied)

    assert "PRIVATE KEY-----" not in raised.value.message
