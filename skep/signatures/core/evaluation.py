"""Try each signature of an image against each signer."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from msgspec import Struct, field

from skep.api.types.distribution.trust import Signer, SigstoreInstance
from skep.process.times import SECOND_NS
from skep.signatures.core.cosign import parse_cosign_signature
from skep.signatures.core.errors import SignatureRejected, make_printable
from skep.signatures.core.keyless import BundleCheck, match_identity, prepare_bundle_check
from skep.signatures.core.keys import fingerprint_key, is_signed_by, load_public_key
from skep.signatures.core.notation.signature import verify_notation_signature
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat, VerifiedSignature

_NOTATION_FORMATS = (SignatureFormat.NOTATION_JWS, SignatureFormat.NOTATION_COSE)
_MAX_EXPIRY_NS = 2**63 - 1  # certificates may last until the year 9999


class KeylessCandidate(Struct, frozen=True, kw_only=True):
    """A keyless signature from a trusted identity; `result` is valid only if `check` passes."""

    instance: SigstoreInstance
    check: BundleCheck
    result: VerifiedSignature


class SignatureEvaluation(Struct, kw_only=True):
    """The result of evaluating an image's signatures.

    `verified` is the first accepted signature. If there is none, `candidates` lists the keyless
    signatures that still need verification, and `reasons` says why the others were rejected.
    """

    verified: VerifiedSignature | None = None
    candidates: list[KeylessCandidate] = field(default_factory=list)
    reasons: list[str] = field(default_factory=list)


def evaluate_signatures(
    signatures: Sequence[RawSignature], digest: str, signers: Sequence[Signer], now_ns: int
) -> SignatureEvaluation:
    """Search for a signature of the image `digest` by any of the already validated `signers`."""
    now = datetime.fromtimestamp(now_ns / 1e9, UTC)
    evaluation = SignatureEvaluation()
    for raw in signatures:
        is_notation = raw.format in _NOTATION_FORMATS
        eligible = [signer for signer in signers if bool(signer.Notation) == is_notation]
        reasons = []
        for signer in eligible:
            try:
                result = _verify(raw, digest, signer, now)
            except SignatureRejected as rejection:
                reasons.append(str(rejection))
                continue
            if isinstance(result, VerifiedSignature):
                return SignatureEvaluation(verified=result)
            evaluation.candidates.append(result)
        if len(reasons) == len(eligible):
            reason = ", and ".join(dict.fromkeys(reasons)) or "no trusted signer uses this format"
            evaluation.reasons.append(f"{raw.describe()}: {reason}")
    return evaluation


def _verify(
    raw: RawSignature, digest: str, signer: Signer, now: datetime
) -> VerifiedSignature | KeylessCandidate:
    if signer.Notation:
        claims = verify_notation_signature(raw, digest, signer.Notation, now)
        _check_annotations(claims.annotations, signer)
        expires_ns = min(int(claims.expires.timestamp()) * SECOND_NS, _MAX_EXPIRY_NS)
        return VerifiedSignature(
            signer=signer.Name,
            identity=make_printable(claims.subject),
            proof=raw,
            expires_ns=expires_ns,
        )
    signature = parse_cosign_signature(raw, digest)
    if signer.Keyless:
        check = prepare_bundle_check(raw, signature)
        identity = make_printable(match_identity(signer.Keyless, check.certificate))
        _check_annotations(signature.annotations, signer)
        result = VerifiedSignature(signer=signer.Name, identity=identity, proof=raw)
        return KeylessCandidate(instance=signer.Keyless.Sigstore, check=check, result=result)
    assert signer.Cosign is not None
    key = load_public_key(signer.Cosign.PublicKey)
    if not is_signed_by(key, signature.signature, signature.message):
        raise SignatureRejected("it was not made with a trusted key")
    _check_annotations(signature.annotations, signer)
    return VerifiedSignature(signer=signer.Name, identity=fingerprint_key(key), proof=raw)


def _check_annotations(annotations: Mapping[str, object], signer: Signer) -> None:
    for name, value in signer.Annotations.items():
        if annotations.get(name) != value:
            raise SignatureRejected(f"it lacks the annotation {name}={value}")
