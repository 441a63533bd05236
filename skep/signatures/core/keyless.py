"""Match a keyless signature against a signer, and prepare it for the `sigstore` library.

The library runs in a child process and verifies the certificate, the log entry and the signature.
The identity is matched first, so that signatures from untrusted identities never reach the library.
Source:  Fulcio's docs/oid-info.md; Sigstore's protobuf-specs (sigstore_bundle.proto).
"""

from __future__ import annotations

import hashlib
from typing import Any

import msgspec
from cryptography import x509
from cryptography.hazmat import asn1
from msgspec import Struct, field

from skep.api.errors import InvalidArgument
from skep.api.name_patterns import compile_re2
from skep.api.types.distribution.trust import KeylessSigner, SigstoreInstance
from skep.signatures.core.cosign import CosignSignature
from skep.signatures.core.decoding import decode_certificate, decode_json, find_extension
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.pem import read_der_blocks
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat

_CERTIFICATE_ANNOTATION = "dev.sigstore.cosign/certificate"
_LOG_ENTRY_ANNOTATION = "dev.sigstore.cosign/bundle"
_RAW_ISSUER_OID = x509.ObjectIdentifier("1.3.6.1.4.1.57264.1.1")
_ISSUER_OID = x509.ObjectIdentifier("1.3.6.1.4.1.57264.1.8")
_NO_CERTIFICATE = "it was made with a key, and has no certificate"


class BundleCheck(Struct, frozen=True, kw_only=True):
    """A request to verify that `bundle` proves the holder of `certificate` signed `payload`.

    The parent process extracts `certificate` and `payload`. The child process parses the bundle
    again and compares the results, so a bundle that the two parsers read differently is rejected.
    """

    bundle: bytes
    certificate: bytes
    payload: bytes
    is_dsse: bool


class SigstoreRequest(Struct, frozen=True, kw_only=True):
    """The child process's input: bundles to verify against a Sigstore instance's trusted root."""

    instance: SigstoreInstance
    cache_dir: str
    now_s: float
    checks: list[BundleCheck]


class SigstoreResponse(Struct, frozen=True, kw_only=True):
    """The child process's output.

    `reasons` has an entry for each check: None if the bundle is valid. It is empty if there is an
    `error`, which means that no trusted root is available.
    """

    reasons: list[str | None] = field(default_factory=list)
    error: str = ""
    warning: str = ""


class _RawCertificate(Struct, rename="camel"):
    raw_bytes: bytes


class _RawChain(Struct):
    certificates: list[_RawCertificate] = field(default_factory=list)


class _VerificationMaterial(Struct):
    certificate: _RawCertificate | None = None
    chain: _RawChain = field(default_factory=_RawChain, name="x509CertificateChain")


class _CertifiedBundle(Struct, rename="camel"):
    verification_material: _VerificationMaterial


class _PromisedEntry(Struct, rename="camel"):
    body: bytes
    integrated_time: int
    log_index: int
    log_id: str = field(name="logID")


class _InclusionPromise(Struct, rename="pascal"):
    signed_entry_timestamp: bytes
    payload: _PromisedEntry


def prepare_bundle_check(raw: RawSignature, signature: CosignSignature) -> BundleCheck:
    """Build the verification request for the `sigstore` library. Errors: SignatureRejected."""
    is_dsse = raw.format is SignatureFormat.COSIGN_BUNDLE
    certificate = _read_bundle_certificate(raw) if is_dsse else _read_tag_certificate(raw)
    bundle = raw.content if is_dsse else _convert_to_bundle(raw, signature, certificate)
    return BundleCheck(
        bundle=bundle, certificate=certificate, payload=signature.payload, is_dsse=is_dsse
    )


def match_identity(signer: KeylessSigner, certificate_der: bytes) -> str:
    """Return the certificate's identity if it is the signer's. Errors: SignatureRejected."""
    certificate = decode_certificate(certificate_der)
    names = find_extension(certificate, x509.SubjectAlternativeName) or ()
    identities = [
        name.value
        for name in names
        if isinstance(name, x509.RFC822Name | x509.UniformResourceIdentifier)
    ]
    issuer = _read_issuer(certificate)
    pattern = compile_re2(signer.IdentityPattern) if signer.IdentityPattern else None
    for identity in identities:
        is_match = pattern.fullmatch(identity) if pattern else identity == signer.Identity
        if is_match and identity and issuer == signer.Issuer:
            return identity
    raise SignatureRejected(
        f"it was made by {', '.join(identities) or 'an unnamed identity'} of the issuer "
        f"{issuer or '(none)'}, which is not a trusted identity"
    )


def _read_issuer(certificate: x509.Certificate) -> str:
    values = {
        extension.oid: extension.value.value
        for extension in certificate.extensions
        if isinstance(extension.value, x509.UnrecognizedExtension)
    }
    try:
        if _ISSUER_OID in values:
            return asn1.decode_der(str, values[_ISSUER_OID])
        return values.get(_RAW_ISSUER_OID, b"").decode()
    except ValueError as error:
        raise SignatureRejected("malformed issuer in the certificate") from error


def _read_bundle_certificate(raw: RawSignature) -> bytes:
    material = decode_json(raw.content, _CertifiedBundle, "bundle").verification_material
    certificate = material.certificate or next(iter(material.chain.certificates), None)
    if certificate is None:
        raise SignatureRejected(_NO_CERTIFICATE)
    return certificate.raw_bytes


def _read_tag_certificate(raw: RawSignature) -> bytes:
    if not (text := raw.annotations.get(_CERTIFICATE_ANNOTATION)):
        raise SignatureRejected(_NO_CERTIFICATE)
    try:
        return read_der_blocks(text, "CERTIFICATE")[0]
    except InvalidArgument as error:
        raise SignatureRejected("malformed certificate") from error


def _convert_to_bundle(raw: RawSignature, signature: CosignSignature, certificate: bytes) -> bytes:
    """Convert a tag-format signature to a bundle, the only input that the library accepts.

    This format has the log's signed promise of inclusion, but no proof of inclusion. The library's
    parser requires a proof, so the bundle has a placeholder that would never verify.
    """
    if _LOG_ENTRY_ANNOTATION not in raw.annotations:
        raise SignatureRejected("it has no entry in a transparency log")
    promise = decode_json(raw.annotations[_LOG_ENTRY_ANNOTATION], _InclusionPromise, "log entry")
    try:
        log_id = bytes.fromhex(promise.payload.log_id)
    except ValueError as error:
        raise SignatureRejected("malformed log entry: its logID is not hexadecimal") from error
    entry: dict[str, Any] = {
        "logIndex": str(promise.payload.log_index),
        "logId": {"keyId": log_id},
        "kindVersion": {"kind": "hashedrekord", "version": "0.0.1"},
        "integratedTime": str(promise.payload.integrated_time),
        "inclusionPromise": {"signedEntryTimestamp": promise.signed_entry_timestamp},
        "inclusionProof": {
            "logIndex": "0",
            "treeSize": "1",
            "rootHash": bytes(32),
            "hashes": [],
            "checkpoint": {"envelope": ""},
        },
        "canonicalizedBody": promise.payload.body,
    }
    digest = {"algorithm": "SHA2_256", "digest": hashlib.sha256(signature.payload).digest()}
    bundle = {
        "mediaType": "application/vnd.dev.sigstore.bundle.v0.3+json",
        "verificationMaterial": {"certificate": {"rawBytes": certificate}, "tlogEntries": [entry]},
        "messageSignature": {"messageDigest": digest, "signature": signature.signature},
    }
    return msgspec.json.encode(bundle)
