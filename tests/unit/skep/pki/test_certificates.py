"""Identities in certificates, signing requests, and private keys."""

from __future__ import annotations

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID

from skep.pki.certificates import (
    CertificateRole,
    Identity,
    is_issued_by,
    load_chain,
    new_csr,
    parse_identity,
    to_pem,
    verify_csr,
)
from skep.pki.errors import BadCertificate, BadSigningRequest, UnusableKey
from skep.pki.keys import is_encrypted, key_from_pem, key_to_pem, new_key
from tests.support.authority import Authority, name

WORKER = Identity("node1", CertificateRole.WORKER, "cluster1")


def test_identity_is_read_from_the_subject() -> None:
    assert parse_identity(Authority().issue(WORKER).certificate) == WORKER


@pytest.mark.parametrize(
    "subject",
    [
        name(O="c", CN="n"),
        name(O="c", OU="admin", CN="n"),
        name(O="c", OU="swarm-join", CN="n"),
        name(O="c", OU="swarm-manager"),
        name(OU="swarm-manager", CN="n"),
        x509.Name([]),
    ],
)
def test_subject_that_names_no_node_is_refused(subject: x509.Name) -> None:
    certificate = Authority().issue_to(subject).certificate

    with pytest.raises(BadCertificate):
        parse_identity(certificate)


def test_two_roles_in_one_subject_are_refused() -> None:
    doubled = x509.Name(
        [
            *WORKER.subject(),
            x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, CertificateRole.MANAGER),
        ]
    )

    with pytest.raises(BadCertificate):
        parse_identity(Authority().issue_to(doubled).certificate)


def test_issuer_with_same_name_but_other_key_does_not_match() -> None:
    mine, other = Authority("root"), Authority("root")

    certificate = mine.issue(WORKER).certificate

    assert is_issued_by(certificate, mine.certificate)
    assert not is_issued_by(certificate, other.certificate)


@pytest.mark.parametrize(
    "pem", [b"", b"garbage", b"-----BEGIN CERTIFICATE-----\nAA==\n", b"A" * 300_000]
)
def test_malformed_certificate_is_refused(pem: bytes) -> None:
    with pytest.raises(BadCertificate):
        load_chain(pem)


def test_csr_yields_its_public_key() -> None:
    key = new_key()

    requested = verify_csr(new_csr(key))

    assert key.public_key() == requested


def test_request_signed_by_another_key_is_refused() -> None:
    """A copy of a node's public key cannot be certified under another name."""
    mine, other = new_csr(new_key()), new_csr(new_key())
    forged = x509.load_pem_x509_csr(mine).public_bytes(serialization.Encoding.DER)
    signature = x509.load_pem_x509_csr(mine).signature
    swapped = x509.load_pem_x509_csr(other).signature
    if len(signature) != len(swapped):
        swapped = bytes(len(signature))
    broken = x509.load_der_x509_csr(forged.replace(signature, swapped))

    with pytest.raises(BadSigningRequest):
        verify_csr(broken.public_bytes(serialization.Encoding.PEM))


@pytest.mark.parametrize(
    "key", [rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP384R1())]
)
def test_request_for_another_kind_of_key_is_refused(
    key: rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey,
) -> None:
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    request = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    with pytest.raises(BadSigningRequest):
        verify_csr(request)


@pytest.mark.parametrize(
    "pem", [b"", b"garbage", b"-----BEGIN CERTIFICATE REQUEST-----", b"A" * 20_000]
)
def test_malformed_csr_is_refused(pem: bytes) -> None:
    with pytest.raises(BadSigningRequest):
        verify_csr(pem)


def test_encrypted_key_needs_its_passphrase() -> None:
    key = new_key()
    encrypted = key_to_pem(key, b"k" * 32)

    read = key_from_pem(encrypted, b"k" * 32)

    assert is_encrypted(encrypted)
    assert key.private_numbers() == read.private_numbers()
    for passphrase in (None, b"wrong"):
        with pytest.raises(UnusableKey):
            key_from_pem(encrypted, passphrase)


def test_pem_chain_round_trip() -> None:
    first, second = Authority("a").certificate, Authority("b").certificate

    assert load_chain(to_pem(first, second)) == [first, second]
