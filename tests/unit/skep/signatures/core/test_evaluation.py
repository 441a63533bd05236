"""Signatures against signers: cosign with keys, and malformed input in every format."""

import json
import time

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from hypothesis import example, given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from skep.signatures.core.decoding import decode_base64
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.evaluation import evaluate_signatures
from skep.signatures.core.keys import is_signed_by
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat
from tests.fakes.signatures import (
    IMAGE,
    OTHER_IMAGE,
    b64,
    key_signer,
    new_key,
    notation_signer,
    sign,
    sign_bundle,
    sign_cose,
    sign_for_tag,
    sign_jws,
    to_json,
)
from tests.support.examples import scaled
from tests.support.private_sigstore import PrivateSigstore, keyless_signer
from tests.support.signing import SigningCertificate

KEY = new_key()
CA = SigningCertificate("CN=root", ca=True)
LEAF = SigningCertificate(issuer=CA)
SIGSTORE = PrivateSigstore()
SIGNERS = [key_signer(KEY), notation_signer(CA), keyless_signer(SIGSTORE.instance)]
VALID = [
    sign_for_tag(KEY),
    sign_bundle(KEY),
    sign_jws(LEAF),
    sign_cose(LEAF),
    SIGSTORE.sign(SignatureFormat.COSIGN_TAG),
    SIGSTORE.sign(SignatureFormat.COSIGN_BUNDLE),
]

both_formats = pytest.mark.parametrize("make", [sign_for_tag, sign_bundle])


def evaluate(*proofs, signers=SIGNERS[:1], digest=IMAGE):
    return evaluate_signatures(proofs, digest, signers, time.time_ns())


def rejection(proof, **options):
    (reason,) = evaluate(proof, **options).reasons
    return reason.removeprefix(f"{proof.describe()}: ")


@both_formats
def test_any_signer_suffices_and_bad_signatures_hide_no_good_one(make):
    good = make(KEY)
    bad = [make(new_key()), make(KEY, OTHER_IMAGE), replace(good, content=b"{")]
    signers = [key_signer(new_key(), "old"), key_signer(KEY, "new")]

    verified = evaluate(*bad, good, signers=signers).verified

    assert (verified.signer, verified.proof, verified.expires_ns) == ("new", good, None)


@both_formats
def test_signature_of_another_key_is_rejected(make):
    assert rejection(make(new_key())) == "it was not made with a trusted key"


@pytest.mark.parametrize("proof", VALID, ids=lambda proof: proof.format)
def test_valid_signature_for_another_digest_is_rejected(proof):
    reason = rejection(proof, signers=SIGNERS, digest=OTHER_IMAGE)

    assert reason == f"it signs another image, {IMAGE}"


def test_signed_sbom_is_no_signature():
    sbom = sign_bundle(KEY, kind="https://spdx.dev/Document")

    assert rejection(sbom) == "it is an attestation (https://spdx.dev/Document), not a signature"


def test_signed_payload_of_another_type_is_no_signature():
    assert rejection(sign_for_tag(KEY, kind="sbom")) == "its type is 'sbom', not an image signature"


@both_formats
def test_required_annotations_must_be_signed(make):
    signers = [key_signer(KEY, Annotations={"env": "prod"})]

    assert evaluate(make(KEY, annotations={"env": "prod", "by": "ci"}), signers=signers).verified
    for annotations in (None, {"env": "test"}, {"env": ["prod"]}):
        proof = make(KEY, annotations=annotations)
        assert rejection(proof, signers=signers) == "it lacks the annotation env=prod"


def test_signature_in_a_format_of_no_signer_is_named():
    assert rejection(sign_jws(LEAF)) == "no trusted signer uses this format"


def test_algorithms_of_cosign_2_are_accepted():
    p384, edwards = ec.generate_private_key(ec.SECP384R1()), ed25519.Ed25519PrivateKey.generate()

    assert is_signed_by(p384.public_key(), sign(p384, b"text"), b"text")
    assert is_signed_by(edwards.public_key(), edwards.sign(b"text"), b"text")
    assert not is_signed_by(edwards.public_key(), edwards.sign(b"text"), b"other")
    assert not is_signed_by(edwards.public_key(), b"short", b"text")


JSON_VALUES = st.recursive(
    st.none() | st.integers() | st.text(max_size=8) | st.binary(max_size=8).map(b64),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.text(max_size=3), inner),
    max_leaves=3,
)


@st.composite
def damage_bytes(draw, content):
    start = draw(st.integers(0, len(content)))
    return (
        content[:start] + draw(st.binary(max_size=3)) + content[start + draw(st.integers(0, 3)) :]
    )


@st.composite
def damage_value(draw, value):
    """Change one part of a JSON value, also within the base64 of its strings."""
    if isinstance(value, dict | list) and value and draw(st.integers(0, 5)):
        key = draw(st.sampled_from(sorted(value) if isinstance(value, dict) else range(len(value))))
        value = value.copy()
        value[key] = draw(damage_value(value[key]))
        return value
    if isinstance(value, str) and draw(st.booleans()):
        try:
            return b64(draw(damage_bytes(decode_base64(value, "text"))))
        except SignatureRejected:
            return draw(damage_bytes(value.encode())).decode(errors="replace")
    return draw(JSON_VALUES)


@st.composite
def damaged_proofs(draw):
    proof = VALID[draw(st.integers(0, len(VALID) - 1))]
    if proof.annotations and draw(st.booleans()):
        name = draw(st.sampled_from(sorted(proof.annotations)))
        text = str(draw(damage_value(proof.annotations[name])))
        return replace(proof, annotations={**proof.annotations, name: text})
    if proof.format is SignatureFormat.NOTATION_COSE or not draw(st.integers(0, 3)):
        return replace(proof, content=draw(damage_bytes(proof.content)))
    return replace(proof, content=to_json(draw(damage_value(json.loads(proof.content)))))


@pytest.mark.slow
@settings(max_examples=scaled(500))
@given(damaged_proofs() | st.builds(RawSignature, content=st.binary()))
@example(RawSignature(format=SignatureFormat.COSIGN_BUNDLE, content=b'{"a":' * 20_000))
@example(RawSignature(format=SignatureFormat.COSIGN_TAG, content=b'{"critical":{"type":"\xff"}}'))
@example(RawSignature(format=SignatureFormat.NOTATION_COSE, content=b"\xd2" + b"\x81" * 100_000))
@example(RawSignature(format=SignatureFormat.NOTATION_COSE, content=b"\xd2\x9b" + b"\x7f" * 8))
@example(RawSignature(format=SignatureFormat.NOTATION_COSE, content=b"\xd2\xc1\x1b" + b"\x7f" * 8))
@pytest.mark.filterwarnings("ignore")  # cryptography warns about odd certificates
def test_malformed_signature_gives_a_reason_and_never_an_exception(proof):
    evaluation = evaluate(proof, signers=SIGNERS)

    assert evaluation.verified or evaluation.candidates or len(evaluation.reasons) == 1
    assert len(evaluate(proof, signers=SIGNERS, digest=OTHER_IMAGE).reasons) == 1
