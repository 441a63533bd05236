"""Only a keyless signature of the signer's identity and issuer is passed on to the library."""

import time

import pytest
from msgspec.structs import replace

from skep.signatures.core.evaluation import evaluate_signatures
from skep.signatures.core.raw_signature import SignatureFormat
from tests.fakes.signatures import IMAGE, new_key, sign_bundle, sign_for_tag
from tests.support.private_sigstore import IDENTITY, ISSUER, PrivateSigstore, keyless_signer

SIGSTORE = PrivateSigstore()
FORMATS = [SignatureFormat.COSIGN_TAG, SignatureFormat.COSIGN_BUNDLE]


def evaluate(proof, **fields):
    signer = keyless_signer(SIGSTORE.instance, **fields)
    return evaluate_signatures([proof], IMAGE, [signer], time.time_ns())


@pytest.mark.parametrize("signature_format", FORMATS)
@pytest.mark.parametrize(
    ("identity", "fields"),
    [
        (IDENTITY, {}),
        (IDENTITY, {"Identity": "", "IdentityPattern": r"https://git\.example\.com/shop/.*"}),
        ("ci@example.com", {"Identity": "ci@example.com"}),
    ],
)
def test_trusted_identity_is_only_a_candidate(signature_format, identity, fields):
    evaluation = evaluate(SIGSTORE.sign(signature_format, identity=identity), **fields)

    assert evaluation.verified is None
    assert [candidate.result.identity for candidate in evaluation.candidates] == [identity]


@pytest.mark.parametrize(
    "fields",
    [
        {"Issuer": "https://other.example.com"},
        {"Identity": IDENTITY[:-1]},
        {"Identity": "", "IdentityPattern": "git.example.com/shop"},
        {"Identity": "", "IdentityPattern": "https|v1"},
    ],
)
def test_issuer_and_the_whole_identity_must_match(fields):
    (reason,) = evaluate(SIGSTORE.sign(FORMATS[1]), **fields).reasons

    assert f"made by {IDENTITY} of the issuer {ISSUER}, which is not a trusted identity" in reason


@pytest.mark.parametrize("make", [sign_for_tag, sign_bundle])
def test_signature_without_a_certificate_is_rejected(make):
    assert evaluate(make(new_key())).reasons[0].endswith("has no certificate")


def test_signature_without_a_log_entry_is_rejected():
    proof = SIGSTORE.sign(FORMATS[0])
    annotations = {name: text for name, text in proof.annotations.items() if "bundle" not in name}

    (reason,) = evaluate(replace(proof, annotations=annotations)).reasons

    assert reason.endswith("it has no entry in a transparency log")


def test_keyless_attestation_is_no_signature():
    (reason,) = evaluate(SIGSTORE.sign(FORMATS[1], kind="https://spdx.dev/Document")).reasons

    assert "it is an attestation" in reason
