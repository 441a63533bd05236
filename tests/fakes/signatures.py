"""A repository in memory, and signatures of any content, including some that no tool makes."""

import base64
import json
from datetime import UTC, datetime

import cbor2
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils

from skep.api.types.distribution.trust import CosignSigner, NotationSigner, Signer
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import OCI_INDEX, OCI_MANIFEST
from skep.registry.port import FetchedPage
from skep.signatures.core.raw_signature import RawSignature, SignatureFormat
from tests.support.signing import SUBJECT, public_pem

IMAGE = digest_of(b"image")
OTHER_IMAGE = digest_of(b"other image")
IN_TOTO = "application/vnd.in-toto+json"
BUNDLE_TYPE = "application/vnd.dev.sigstore.bundle.v0.3+json"
SCHEME, EXPIRY = "io.cncf.notary.signingScheme", "io.cncf.notary.expiry"
SIGNING_TIME = "io.cncf.notary.signingTime"
_LAYER_TYPES = {
    SignatureFormat.COSIGN_TAG: "application/vnd.dev.cosign.simplesigning.v1+json",
    SignatureFormat.COSIGN_BUNDLE: BUNDLE_TYPE,
    SignatureFormat.NOTATION_JWS: "application/jose+json",
    SignatureFormat.NOTATION_COSE: "application/cose",
}


def b64(content):
    return base64.b64encode(content).decode()


def to_json(value):
    """Encode JSON canonically, as transparency logs do."""
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def new_key():
    return ec.generate_private_key(ec.SECP256R1())


def sign(key, message):
    return key.sign(message, ec.ECDSA(hashes.SHA256()))


def key_signer(key, name="release", **fields):
    return Signer(Name=name, Cosign=CosignSigner(PublicKey=public_pem(key)), **fields)


def notation_signer(authority, identities=(SUBJECT,), **fields):
    notation = NotationSigner(Certificates=authority.pem, Identities=list(identities), **fields)
    return Signer(Name="vendor", Notation=notation)


def sign_for_tag(key, digest=IMAGE, *, kind="cosign container image signature", annotations=None):
    """Return a signature in cosign's tag format."""
    critical = {
        "type": kind,
        "identity": {"docker-reference": "example.com/app"},
        "image": {"docker-manifest-digest": digest},
    }
    payload = to_json({"critical": critical, "optional": annotations})
    signature = {"dev.cosignproject.cosign/signature": b64(sign(key, payload))}
    return RawSignature(format=SignatureFormat.COSIGN_TAG, content=payload, annotations=signature)


def sign_bundle(key, digest=IMAGE, *, kind="https://sigstore.dev/cosign/sign/v1", annotations=None):
    """Return a signature in cosign's bundle format; another `kind` makes it an attestation."""
    subject = {"digest": dict([digest.split(":")]), "annotations": annotations or {}}
    statement = {"_type": "https://in-toto.io/Statement/v1", "predicateType": kind}
    payload = to_json({**statement, "subject": [subject], "predicate": {}})
    message = f"DSSEv1 {len(IN_TOTO)} {IN_TOTO} {len(payload)} ".encode() + payload
    signatures = [{"sig": b64(sign(key, message))}]
    bundle = {
        "mediaType": BUNDLE_TYPE,
        "verificationMaterial": {"publicKey": {}},
        "dsseEnvelope": {"payload": b64(payload), "payloadType": IN_TOTO, "signatures": signatures},
    }
    return RawSignature(format=SignatureFormat.COSIGN_BUNDLE, content=to_json(bundle))


def sign_jws(certificate, digest=IMAGE, headers=None):
    """Return a Notation signature by a P-256 key; `headers` replace the protected headers."""

    def encode(content):
        return base64.urlsafe_b64encode(content).decode().rstrip("=")

    protected = json.dumps(_build_headers(headers), default=datetime.isoformat).encode()
    parts = {"protected": encode(protected), "payload": encode(_build_payload(digest))}
    signature = _sign_raw(certificate.key, ".".join(parts.values()).encode())
    chain = [b64(link.der) for link in certificate.chain]
    content = to_json({**parts, "signature": encode(signature), "header": {"x5c": chain}})
    return RawSignature(format=SignatureFormat.NOTATION_JWS, content=content)


def sign_cose(certificate, digest=IMAGE, headers=None):
    """Return the same as `sign_jws` in a COSE envelope."""
    named = _build_headers(headers)
    algorithm = {"ES256": -7, "ES384": -35}.get(named.pop("alg"), 0)
    labelled = {1: algorithm, 2: named.pop("crit"), 3: named.pop("cty"), **named}
    protected, payload = cbor2.dumps(labelled, datetime_as_timestamp=True), _build_payload(digest)
    signature = _sign_raw(certificate.key, cbor2.dumps(["Signature1", protected, b"", payload]))
    parts = [protected, {33: [link.der for link in certificate.chain]}, payload, signature]
    content = cbor2.dumps(cbor2.CBORTag(18, parts))
    return RawSignature(format=SignatureFormat.NOTATION_COSE, content=content)


def _build_headers(changes):
    return {
        "alg": "ES256",
        "cty": "application/vnd.cncf.notary.payload.v1+json",
        "crit": [SCHEME],
        SCHEME: "notary.x509",
        SIGNING_TIME: datetime.now(UTC).replace(microsecond=0),
        **(changes or {}),
    }


def _build_payload(digest):
    return to_json({"targetArtifact": {"digest": digest, "annotations": {"env": "prod"}}})


def _sign_raw(key, message):
    return b"".join(part.to_bytes(32) for part in utils.decode_dss_signature(sign(key, message)))


def push_signatures(registry, proofs, digest=IMAGE, name="app"):
    """Store signatures as the tools do without the referrers API; return the referrers."""

    def push(content, media_type):
        digest = registry.push_blob(name, content)
        return {"mediaType": media_type, "digest": digest, "size": len(content)}

    tag = digest.replace(":", "-")
    base = {
        "schemaVersion": 2,
        "mediaType": OCI_MANIFEST,
        "config": push(b"{}", "application/vnd.oci.empty.v1+json"),
    }
    tag_layers, referrers = [], []
    for proof in proofs:
        layer = push(proof.content, _LAYER_TYPES[proof.format])
        if proof.format is SignatureFormat.COSIGN_TAG:
            tag_layers.append({**layer, "annotations": proof.annotations})
            continue
        is_bundle = proof.format is SignatureFormat.COSIGN_BUNDLE
        kind = BUNDLE_TYPE if is_bundle else "application/vnd.cncf.notary.signature"
        manifest = to_json({**base, "artifactType": kind, "layers": [layer]})
        registry.push_manifest(name, digest_of(manifest), manifest, OCI_MANIFEST)
        descriptor = {"digest": digest_of(manifest), "size": len(manifest), "artifactType": kind}
        referrers.append({"mediaType": OCI_MANIFEST, **descriptor})
    if tag_layers:
        manifest = to_json({**base, "layers": tag_layers})
        registry.push_manifest(name, f"{tag}.sig", manifest, OCI_MANIFEST)
    if referrers:
        registry.push_manifest(name, tag, build_index(referrers), OCI_INDEX)
    return referrers


def build_index(descriptors):
    return to_json({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": descriptors})


class FakeRepository:
    """Implements `Repository`. A document may also be an error, or a coroutine function."""

    def __init__(self, *proofs):
        self.documents = {}
        self.requests = []
        self.referrers = push_signatures(self, proofs)

    def push_blob(self, _name, content):
        self.documents[f"blobs/{digest_of(content)}"] = FetchedPage(content)
        return digest_of(content)

    def push_manifest(self, _name, reference, content, _media_type):
        self.documents[f"manifests/{reference}"] = FetchedPage(content)

    async def read(self, path, *, accept, max_bytes):
        self.requests.append(path)
        document = self.documents.get(path)
        if isinstance(document, Exception):
            raise document
        if callable(document):
            document = await document()
        return document and FetchedPage(document.body[: max_bytes + 1], document.link)
