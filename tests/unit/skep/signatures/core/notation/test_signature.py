"""Notation's rules for headers, certificates, identities and revocation, in both envelopes."""

import base64
import json
from datetime import UTC, datetime, timedelta

import cbor2
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import ExtendedKeyUsageOID
from msgspec.structs import replace

from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.notation.envelopes import parse_cose
from skep.signatures.core.notation.signature import verify_notation_signature
from tests.fakes.signatures import (
    EXPIRY,
    IMAGE,
    OTHER_IMAGE,
    SCHEME,
    SIGNING_TIME,
    notation_signer,
    sign_cose,
    sign_jws,
    to_json,
)
from tests.support.signing import SigningCertificate, key_usage

NOW = datetime.now(UTC).replace(microsecond=0)
DAY = timedelta(days=1)
ROOT = SigningCertificate("CN=root", ca=True)
CA = SigningCertificate("CN=team", ROOT, ca=True)
LEAF = SigningCertificate(issuer=CA, days=(-1, 10))
_LIST_URL = x509.UniformResourceIdentifier("http://crl.invalid/")
_POINTS = x509.CRLDistributionPoints([x509.DistributionPoint([_LIST_URL], None, None, None)])
REVOCABLE = SigningCertificate(issuer=CA, extensions=[(_POINTS, False)])
UNKNOWN_EXTENSION = x509.UnrecognizedExtension(x509.ObjectIdentifier("1.2.3.4"), b"\5\0")

both_envelopes = pytest.mark.parametrize("make", [sign_jws, sign_cose])


def verify(proof, authority=ROOT, **fields):
    signer = notation_signer(authority, **fields).Notation
    return verify_notation_signature(proof, IMAGE, signer, datetime.now(UTC))


def issue_leaf(value, critical=True):
    return SigningCertificate(issuer=CA, extensions=[(value, critical)])


def issue_below(**fields):
    """Return a leaf below a CA with these fields."""
    return SigningCertificate(issuer=SigningCertificate("CN=odd", ROOT, **{"ca": True, **fields}))


def list_revoked(issuer, *certificates, days=2):
    builder = x509.CertificateRevocationListBuilder(
        issuer.certificate.subject, NOW - 9 * DAY, NOW + days * DAY
    )
    for revoked in certificates:
        entry = x509.RevokedCertificateBuilder(revoked.certificate.serial_number, NOW - DAY)
        builder = builder.add_revoked_certificate(entry.build())
    crl = builder.sign(issuer.key, hashes.SHA256())
    return crl.public_bytes(serialization.Encoding.PEM).decode()


@both_envelopes
@pytest.mark.parametrize("authority", [ROOT, CA])
def test_signature_holds_until_its_first_certificate_expires(make, authority):
    claims = verify(make(LEAF), authority)

    assert claims.subject == "C=US,ST=WA,O=Example,CN=release"
    assert claims.annotations == {"env": "prod"}
    assert claims.expires == LEAF.certificate.not_valid_after_utc


@both_envelopes
def test_signature_holds_until_its_own_expiry(make):
    proof = make(LEAF, headers={EXPIRY: NOW + DAY, "crit": [SCHEME, EXPIRY]})

    assert verify(proof).expires == NOW + DAY


def test_self_signed_certificate_can_be_the_authority():
    certificate = SigningCertificate()

    assert verify(sign_jws(certificate), certificate).annotations == {"env": "prod"}


@both_envelopes
@pytest.mark.parametrize(
    ("headers", "reason"),
    [
        ({EXPIRY: NOW - DAY, "crit": [SCHEME, EXPIRY]}, "it expired at"),
        ({EXPIRY: NOW + DAY}, "expiry' is not marked as critical"),
        ({"crit": []}, "signingScheme' is not marked as critical"),
        ({"crit": [SCHEME, "plugin"], "plugin": "kms"}, "critical header 'plugin' is not supp"),
        ({SCHEME: "notary.x509.signingAuthority"}, "signing scheme .* is not supported"),
        ({SIGNING_TIME: None}, "no signing time"),
        ({SIGNING_TIME: NOW + DAY}, "is in the future"),
        ({SIGNING_TIME: NOW - 5 * DAY}, "before its certificate became valid"),
        ({"cty": "application/spdx+json"}, "not an image signature"),
        ({"alg": "none"}, "but its key needs ES256"),
        ({"alg": "ES384"}, "but its key needs ES256"),
    ],
)
def test_invalid_headers_are_rejected(make, headers, reason):
    with pytest.raises(SignatureRejected, match=reason):
        verify(make(LEAF, headers=headers))


def test_payload_that_was_replaced_is_rejected():
    jws, cose = sign_jws(LEAF, OTHER_IMAGE), sign_cose(LEAF, OTHER_IMAGE)
    payload = to_json({"targetArtifact": {"digest": IMAGE}})
    envelope = {**json.loads(jws.content), "payload": base64.urlsafe_b64encode(payload).decode()}

    for proof in (
        replace(jws, content=to_json(envelope)),
        replace(cose, content=cose.content.replace(OTHER_IMAGE.encode(), IMAGE.encode())),
    ):
        with pytest.raises(SignatureRejected, match="changed after it was signed"):
            verify(proof)


def test_cbor_tags_are_not_evaluated():
    pattern = cbor2.CBORTag(35, "(a*)*")

    with pytest.raises(SignatureRejected, match="unexpected tag 35"):
        parse_cose(cbor2.dumps(cbor2.CBORTag(18, [b"", {0: pattern}, b"", b""])))


_NO_SUB_CA = SigningCertificate(
    "CN=last", ROOT, ca=True, extensions=[(x509.BasicConstraints(ca=True, path_length=0), True)]
)
_BAD_CERTIFICATES = {
    "not issued by a trusted authority": [
        SigningCertificate(),
        SigningCertificate(issuer=SigningCertificate("CN=root", ca=True)),
    ],
    "is valid only from": [
        SigningCertificate(issuer=CA, days=(-2, -1)),
        SigningCertificate(issuer=CA, days=(1, 2)),
        issue_below(days=(-2, -1)),
    ],
    "is a CA's": [SigningCertificate(issuer=CA, ca=True)],
    "digitalSignature alone": [
        issue_leaf(key_usage("digital_signature"), critical=False),
        issue_leaf(key_usage("digital_signature", "key_encipherment")),
        issue_leaf(key_usage("content_commitment")),
    ],
    "is for TLS servers": [issue_leaf(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]))],
    "the chain of .* is invalid": [
        issue_leaf(UNKNOWN_EXTENSION),
        issue_below(ca=False),
        issue_below(ca=False, extensions=[(key_usage("key_cert_sign"), True)]),
        issue_below(extensions=[(key_usage("crl_sign"), True)]),
        issue_below(extensions=[(UNKNOWN_EXTENSION, True)]),
        SigningCertificate(issuer=SigningCertificate("CN=below", _NO_SUB_CA, ca=True)),
    ],
    "not that of a trusted identity": [
        SigningCertificate("C=US, ST=WA, O=Other, CN=release", CA),
        SigningCertificate("C=US, ST=WA, O=Example", CA),
        SigningCertificate("C=US, ST=WA, O=Other, O=Example, CN=release", CA),
    ],
}


@pytest.mark.parametrize(
    ("certificate", "reason"),
    [(item, reason) for reason, items in _BAD_CERTIFICATES.items() for item in items],
)
def test_invalid_certificates_are_rejected(certificate, reason):
    with pytest.raises(SignatureRejected, match=reason):
        verify(sign_jws(certificate))


def test_trusted_self_signed_certificate_cannot_issue_others():
    pinned = SigningCertificate("CN=pinned")

    with pytest.raises(SignatureRejected, match="is invalid"):
        verify(sign_jws(SigningCertificate(issuer=pinned)), pinned)


@pytest.mark.parametrize(
    "identity", ["*", r"O=A\, Inc.,ST=WA,C=US", r"x509.subject: c=US, S=WA, O = A\, Inc., CN=ci"]
)
def test_identity_may_name_a_part_of_the_subject(identity):
    certificate = SigningCertificate(r"C=US, ST=WA, O=A\,\20Inc., CN=ci", CA)

    assert verify(sign_jws(certificate), identities=[identity]).subject.endswith("CN=ci")


@pytest.mark.parametrize("lists", [list_revoked(CA, LEAF), list_revoked(ROOT, CA, days=-1)])
def test_revoked_certificate_is_rejected_even_if_revocation_is_skipped(lists):
    with pytest.raises(SignatureRejected, match="is revoked"):
        verify(sign_jws(LEAF), RevocationLists=lists, SkipRevocation=True)


@pytest.mark.parametrize(
    "lists",
    ["", list_revoked(CA, days=-1), list_revoked(SigningCertificate("CN=team", ca=True))],
    ids=["none", "outdated", "forged"],
)
def test_revocable_certificate_is_rejected_without_a_current_list(lists):
    with pytest.raises(SignatureRejected, match="may be revoked"):
        verify(sign_jws(REVOCABLE), RevocationLists=lists)


def test_revocable_certificate_is_accepted_while_the_list_is_current_or_if_skipped():
    proof = sign_jws(REVOCABLE)

    assert verify(proof, RevocationLists=list_revoked(CA, LEAF)).expires == NOW + 2 * DAY
    assert verify(proof, SkipRevocation=True).expires > NOW + 20 * DAY
