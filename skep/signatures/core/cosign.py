"""Parse cosign's two signature formats.

Source:  cosign's SIGNATURE_SPEC.md and BUNDLE_SPEC.md; DSSE 1.0; in-toto Statement 1.
"""

from __future__ import annotations

from typing import Any

from msgspec import Struct, field

from skep.registry.core.digest import algorithm_of
from skep.signatures.core.decoding import decode_base64, decode_json
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat

SIGNATURE_ANNOTATION = "dev.cosignproject.cosign/signature"
SIGNATURE_PREDICATE = "https://sigstore.dev/cosign/sign/v1"
IN_TOTO_PAYLOAD = "application/vnd.in-toto+json"
_SIMPLE_SIGNING_TYPE = "cosign container image signature"


class CosignSignature(Struct, frozen=True, kw_only=True):
    """The unverified content of a signature in either format.

    `message` is the signed bytes: the `payload` itself, or its DSSE encoding in a bundle.
    """

    payload: bytes
    message: bytes
    signature: bytes
    annotations: dict[str, Any]


class _SignedImage(Struct):
    digest: str = field(name="docker-manifest-digest")


class _CriticalSection(Struct):
    type: str
    image: _SignedImage


class _SimpleSigningPayload(Struct):
    critical: _CriticalSection
    optional: dict[str, Any] | None = None


class _DsseSignature(Struct):
    sig: bytes


class _DsseEnvelope(Struct, rename="camel"):
    payload: bytes
    payload_type: str
    signatures: tuple[_DsseSignature]


class _DsseBundle(Struct, rename="camel"):
    dsse_envelope: _DsseEnvelope


class _StatementSubject(Struct):
    digest: dict[str, str]
    annotations: dict[str, Any] | None = None


class _InTotoStatement(Struct, rename="camel"):
    predicate_type: str
    subject: list[_StatementSubject]


def parse_cosign_signature(raw: RawSignature, digest: str) -> CosignSignature:
    """Parse a signature, and check that it claims to sign the image `digest`.

    Errors:  SignatureRejected.
    """
    if raw.format is SignatureFormat.COSIGN_BUNDLE:
        return _parse_bundle(raw.content, digest)
    return _parse_simple_signing(raw, digest)


def check_predicate_type(predicate_type: str) -> None:
    """Reject an attestation, such as a signed SBOM: it describes an image without approving it."""
    if predicate_type != SIGNATURE_PREDICATE:
        raise SignatureRejected(f"it is an attestation ({predicate_type}), not a signature")


def _parse_simple_signing(raw: RawSignature, digest: str) -> CosignSignature:
    payload = decode_json(raw.content, _SimpleSigningPayload, "payload")
    if payload.critical.type != _SIMPLE_SIGNING_TYPE:
        raise SignatureRejected(f"its type is {payload.critical.type!r}, not an image signature")
    if payload.critical.image.digest != digest:
        raise SignatureRejected(f"it signs another image, {payload.critical.image.digest}")
    return CosignSignature(
        payload=raw.content,
        message=raw.content,
        signature=decode_base64(raw.annotations.get(SIGNATURE_ANNOTATION, ""), "signature"),
        annotations=payload.optional or {},
    )


def _parse_bundle(content: bytes, digest: str) -> CosignSignature:
    envelope = decode_json(content, _DsseBundle, "bundle").dsse_envelope
    if envelope.payload_type != IN_TOTO_PAYLOAD:
        raise SignatureRejected(f"its type is {envelope.payload_type!r}, not an image signature")
    statement = decode_json(envelope.payload, _InTotoStatement, "statement")
    check_predicate_type(statement.predicate_type)
    algorithm = algorithm_of(digest)
    subjects = {f"{algorithm}:{item.digest.get(algorithm, '')}": item for item in statement.subject}
    if digest not in subjects:
        raise SignatureRejected(f"it signs another image, {next(iter(subjects), 'or none')}")
    payload, payload_type = envelope.payload, IN_TOTO_PAYLOAD.encode()
    return CosignSignature(
        payload=payload,
        message=b"DSSEv1 %d %b %d %b" % (len(payload_type), payload_type, len(payload), payload),
        signature=envelope.signatures[0].sig,
        annotations=subjects[digest].annotations or {},
    )
