"""Verify a Notation signature, as Notation does at its `strict` verification level.

Source:  Notary Project specifications 1.1, signature-specification.md.
"""

from __future__ import annotations

from datetime import datetime, timedelta

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from msgspec import Struct

from skep.api.types.distribution.trust import NotationSigner
from skep.signatures.core.decoding import decode_certificate, decode_json
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.keys import CURVE_HASHES
from skep.signatures.core.notation.chain import (
    build_trusted_chain,
    check_revocation,
    describe_certificate,
    load_authorities,
)
from skep.signatures.core.notation.envelopes import (
    EXPIRY_HEADER,
    SCHEME_HEADER,
    NotationEnvelope,
    ProtectedHeaders,
    parse_cose,
    parse_jws,
)
from skep.signatures.core.notation.identities import is_trusted_subject
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat

_PAYLOAD_TYPE = "application/vnd.cncf.notary.payload.v1+json"
_SCHEME = "notary.x509"
_MAX_CLOCK_SKEW = timedelta(minutes=5)
_RSA_HASHES: dict[int, hashes.HashAlgorithm] = {
    2048: hashes.SHA256(),
    3072: hashes.SHA384(),
    4096: hashes.SHA512(),
}


class NotationClaims(Struct, frozen=True, kw_only=True):
    """The claims of a verified signature, and the time at which the verification expires."""

    subject: str
    annotations: dict[str, str]
    expires: datetime


class _TargetArtifact(Struct):
    digest: str
    annotations: dict[str, str] | None = None


class _NotationPayload(Struct, rename="camel"):
    target_artifact: _TargetArtifact


def verify_notation_signature(
    raw: RawSignature, digest: str, signer: NotationSigner, now: datetime
) -> NotationClaims:
    """Verify that the signer has signed the image `digest`. Errors: SignatureRejected."""
    is_jws = raw.format is SignatureFormat.NOTATION_JWS
    envelope = parse_jws(raw.content) if is_jws else parse_cose(raw.content)
    _check_headers(envelope.headers)
    target = decode_json(envelope.payload, _NotationPayload, "payload").target_artifact
    if target.digest != digest:
        raise SignatureRejected(f"it signs another image, {target.digest}")
    presented = [decode_certificate(der) for der in envelope.chain]
    leaf = presented[0]
    _check_integrity(envelope, leaf)
    chain = build_trusted_chain(presented, load_authorities(signer.Certificates), now)
    if not is_trusted_subject(leaf.subject, signer.Identities):
        raise SignatureRejected(f"{describe_certificate(leaf)} is not that of a trusted identity")
    _check_times(envelope.headers, leaf, now)
    deadlines = [certificate.not_valid_after_utc for certificate in chain]
    deadlines += check_revocation(chain, signer, now)
    if envelope.headers.expiry:
        deadlines.append(envelope.headers.expiry)
    return NotationClaims(
        subject=leaf.subject.rfc4514_string(),
        annotations=target.annotations or {},
        expires=min(deadlines),
    )


def _check_headers(headers: ProtectedHeaders) -> None:
    if headers.cty != _PAYLOAD_TYPE:
        raise SignatureRejected(f"its type is {headers.cty!r}, not an image signature")
    if headers.scheme != _SCHEME:
        raise SignatureRejected(f"its signing scheme {headers.scheme!r} is not supported")
    expected = [SCHEME_HEADER, EXPIRY_HEADER] if headers.expiry else [SCHEME_HEADER]
    for name in headers.crit:
        if name not in expected:
            raise SignatureRejected(f"its critical header {name!r} is not supported")
    for name in expected:
        if name not in headers.crit:
            raise SignatureRejected(f"its header {name!r} is not marked as critical")


def _check_integrity(envelope: NotationEnvelope, leaf: x509.Certificate) -> None:
    """Verify the signature. The leaf key determines the algorithm, which `alg` must match."""
    key, signature = leaf.public_key(), envelope.signature
    try:
        if isinstance(key, rsa.RSAPublicKey) and key.key_size in _RSA_HASHES:
            algorithm = _RSA_HASHES[key.key_size]
            _check_algorithm(envelope.headers, "PS", algorithm)
            pss = padding.PSS(padding.MGF1(algorithm), padding.PSS.AUTO)
            key.verify(signature, envelope.message, pss, algorithm)
        elif isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in CURVE_HASHES:
            algorithm = CURVE_HASHES[key.curve.name]
            _check_algorithm(envelope.headers, "ES", algorithm)
            size = (key.key_size + 7) // 8
            r, s = int.from_bytes(signature[:size]), int.from_bytes(signature[size:])
            key.verify(utils.encode_dss_signature(r, s), envelope.message, ec.ECDSA(algorithm))
        else:
            raise SignatureRejected(f"{describe_certificate(leaf)} has an unsupported type of key")
    except (InvalidSignature, ValueError) as error:
        raise SignatureRejected("it was changed after it was signed") from error


def _check_algorithm(headers: ProtectedHeaders, family: str, hash_: hashes.HashAlgorithm) -> None:
    expected = f"{family}{hash_.digest_size * 8}"
    if headers.alg != expected:
        raise SignatureRejected(f"its algorithm is {headers.alg!r}, but its key needs {expected}")


def _check_times(headers: ProtectedHeaders, leaf: x509.Certificate, now: datetime) -> None:
    """Check the expiry and signing time. The latter is self-asserted and never extends validity."""
    if headers.expiry and headers.expiry <= now:
        raise SignatureRejected(f"it expired at {headers.expiry.isoformat()}")
    if headers.signing_time is None:
        raise SignatureRejected("it has no signing time")
    if not leaf.not_valid_before_utc <= headers.signing_time <= now + _MAX_CLOCK_SKEW:
        raise SignatureRejected(
            f"its signing time {headers.signing_time.isoformat()} is in the future, or before "
            "its certificate became valid"
        )
