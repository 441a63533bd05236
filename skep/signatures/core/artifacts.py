"""Locate and recognize signature artifacts in a registry, and limit their size and number.

Source:  OCI distribution spec 1.1, "Listing Referrers"; cosign's SIGNATURE_SPEC.md and
BUNDLE_SPEC.md; Notary Project specifications 1.1, signature-specification.md, "Storage".
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeVar

from skep.api.errors import InvalidArgument
from skep.api.json_keys import check_value_count
from skep.registry.core.digest import algorithm_of, digest_of, hex_of
from skep.registry.core.manifest import Descriptor, ImageIndex, Manifest, parse_manifest
from skep.signatures.core.cosign import SIGNATURE_PREDICATE, check_predicate_type
from skep.signatures.core.errors import SignatureRejected
from skep.signatures.core.raw_signature import SignatureFormat

DocumentT = TypeVar("DocumentT", Manifest, ImageIndex)

MAX_SIGNATURES = 100  # per referrers list or signature tag
MAX_PAGES = 10
MAX_SIGNATURE_BYTES = 128 << 10
MAX_LIST_BYTES = 4 << 20

_BUNDLE_TYPE = "application/vnd.dev.sigstore.bundle"  # followed by a version
_NOTATION_TYPE = "application/vnd.cncf.notary.signature"
_EMPTY_TYPE = "application/vnd.oci.empty.v1+json"
_SIMPLE_SIGNING_LAYER = "application/vnd.dev.cosign.simplesigning.v1+json"
_NOTATION_LAYERS = {
    "application/jose+json": SignatureFormat.NOTATION_JWS,
    "application/cose": SignatureFormat.NOTATION_COSE,
}
_PREDICATE_ANNOTATION = "dev.sigstore.bundle.predicateType"


def format_referrers_tag(digest: str) -> str:
    """Return the fallback tag that lists an image's referrers if there is no referrers API."""
    return f"{algorithm_of(digest)}-{hex_of(digest)[:64]}"


def parse_document(content: bytes, kind: type[DocumentT]) -> DocumentT:
    """Parse a manifest or an index. Errors: SignatureRejected."""
    try:
        check_value_count(content)
        document = parse_manifest(content)
    except InvalidArgument as error:
        raise SignatureRejected(error.message) from error
    except ValueError as error:
        raise SignatureRejected("it is not UTF-8") from error
    if not isinstance(document, kind):
        raise SignatureRejected(f"it is not {'a manifest' if kind is Manifest else 'an index'}")
    return document


def order_referrers(referrers: Sequence[Descriptor]) -> list[Descriptor]:
    """Deduplicate referrers and sort them: likely signatures first, in reverse listing order.

    No referrer is dropped, because clients write wrong artifact types into the referrers tag.
    """
    distinct = {referrer.digest: referrer for referrer in reversed(referrers)}
    return sorted(distinct.values(), key=is_other_artifact)


def detect_format(manifest: Manifest, layer: Descriptor) -> SignatureFormat | None:
    """Return a layer's signature format, or None if it is not a signature.

    Errors:  SignatureRejected if the layer is an attestation, so that it is never downloaded.
    """
    if layer.mediaType == _SIMPLE_SIGNING_LAYER:
        return SignatureFormat.COSIGN_TAG
    if layer.mediaType.startswith(_BUNDLE_TYPE):
        check_predicate_type(manifest.annotations.get(_PREDICATE_ANNOTATION, SIGNATURE_PREDICATE))
        return SignatureFormat.COSIGN_BUNDLE
    if _NOTATION_TYPE in (manifest.artifactType, manifest.config.mediaType):
        return _NOTATION_LAYERS.get(layer.mediaType)
    return None


def check_size(size: int, max_bytes: int) -> None:
    """Reject a document that is larger than `max_bytes`."""
    if size > max_bytes:
        raise SignatureRejected(f"it is larger than the limit of {max_bytes >> 10} KiB")


def check_content(content: bytes, descriptor: Descriptor) -> None:
    """Reject content that differs from its descriptor."""
    if digest_of(content, algorithm_of(descriptor.digest)) != descriptor.digest:
        raise SignatureRejected("its content does not match its digest")


def is_other_artifact(referrer: Descriptor) -> bool:
    """Return whether a referrer is listed as a non-signature artifact, such as an SBOM."""
    kind = referrer.artifactType or _EMPTY_TYPE
    predicate = referrer.annotations.get(_PREDICATE_ANNOTATION, SIGNATURE_PREDICATE)
    is_signature = kind.startswith((_BUNDLE_TYPE, _NOTATION_TYPE, _EMPTY_TYPE))
    return not is_signature or predicate != SIGNATURE_PREDICATE
