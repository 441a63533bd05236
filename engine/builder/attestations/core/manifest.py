"""In-toto statements about an image, and the attestation manifest that lists them.

A statement binds a predicate, such as provenance or an SBOM, to the artifacts that it describes.

Source:  BuildKit's documentation, "Image attestation storage"; the in-toto attestation framework,
         Statement v1.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from engine.builder.attestations.core.materials import to_digest_set
from engine.builder.plan.sbom_scan import MAIN_SBOM_NAME
from engine.images.core.push_plan import encode_manifest
from skep.api.errors import InvalidArgument
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import (
    DOCKER_MANIFEST,
    OCI_CONFIG,
    OCI_LAYER,
    OCI_MANIFEST,
    Descriptor,
    Manifest,
    parse_manifest,
)

IN_TOTO_MEDIA_TYPE = "application/vnd.in-toto+json"
PREDICATE_TYPE_ANNOTATION = "in-toto.io/predicate-type"
_UNKNOWN = "unknown"


SPDX_PREDICATE_TYPE = "https://spdx.dev/Document"

_STATEMENT_TYPE = "https://in-toto.io/Statement/v1"
_SUFFIX = ".json"


class Subject(Struct, frozen=True):
    """The file or image that a statement describes: its name, and its digests by algorithm."""

    name: str
    digest: dict[str, str]


@dataclass(frozen=True, slots=True)
class Attestation:
    """An in-toto predicate, such as provenance or an SBOM, and its type.

    `name` is the file name. If `subjects` is empty, the subject is the build result.
    """

    name: str
    predicate_type: str
    predicate: bytes
    subjects: tuple[Subject, ...] = ()


class _InTotoStatement(Struct, frozen=True, kw_only=True):
    type: str = field(default=_STATEMENT_TYPE, name="_type")
    predicate_type: str = field(default="", name="predicateType")
    subject: list[Subject] | None = None
    predicate: msgspec.Raw = msgspec.Raw(b"null")


class _SpdxDocument(Struct, frozen=True):
    """A bare SPDX document, not wrapped in a statement."""

    version: str = field(default="", name="spdxVersion")


def to_subject(name: str, digest: str) -> Subject:
    """Create a statement subject from a name and a digest of the form `sha256:<hex>`."""
    return Subject(name, to_digest_set(digest))


def encode_statement(attestation: Attestation, subjects: Iterable[Subject]) -> bytes:
    """Encode an attestation as an in-toto statement.

    `subjects` are used only if the attestation has no subjects of its own.
    """
    return msgspec.json.encode(
        _InTotoStatement(
            predicate_type=attestation.predicate_type,
            subject=list(attestation.subjects or subjects),
            predicate=msgspec.Raw(attestation.predicate),
        )
    )


def parse_sboms(files: dict[str, bytes]) -> list[Attestation]:
    """Parse the files that an SBOM generator wrote. The SBOM of the build result comes first.

    Errors:  InvalidArgument if a file is not an SPDX document or statement.
    """
    sboms = [
        _parse_sbom(name, content) for name, content in files.items() if name.endswith(_SUFFIX)
    ]
    if not sboms:
        raise InvalidArgument("the SBOM generator produced no SPDX document")
    return sorted(sboms, key=lambda sbom: (sbom.name.split(".")[0] != MAIN_SBOM_NAME, sbom.name))


def _parse_sbom(name: str, content: bytes) -> Attestation:
    try:
        statement = msgspec.json.decode(content, type=_InTotoStatement)
        if (
            not statement.predicate_type
            and msgspec.json.decode(content, type=_SpdxDocument).version
        ):
            return Attestation(name, SPDX_PREDICATE_TYPE, content)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"the SBOM generator's {name[:200]} is malformed: {error}") from None
    if statement.predicate_type != SPDX_PREDICATE_TYPE:
        kind = statement.predicate_type[:200]
        raise InvalidArgument(
            f"the SBOM generator's {name[:200]} is of type {kind!r}, not {SPDX_PREDICATE_TYPE}"
        )
    return Attestation(
        name, SPDX_PREDICATE_TYPE, bytes(statement.predicate), tuple(statement.subject or ())
    )


def create_attestation_manifest(
    attestations: Sequence[Attestation], subjects: Sequence[Subject]
) -> tuple[Manifest, list[bytes]]:
    """Create an attestation manifest and its blobs: the config first, then the statements."""
    documents = [encode_statement(attestation, subjects) for attestation in attestations]
    layers = [
        _to_descriptor(
            IN_TOTO_MEDIA_TYPE, document, {PREDICATE_TYPE_ANNOTATION: attestation.predicate_type}
        )
        for attestation, document in zip(attestations, documents, strict=True)
    ]
    config: dict[str, Any] = {
        "architecture": _UNKNOWN,
        "os": _UNKNOWN,
        "config": {},
        "rootfs": {"type": "layers", "diff_ids": [layer.digest for layer in layers]},
    }
    config_blob = msgspec.json.encode(config)
    manifest = Manifest(
        schemaVersion=2,
        mediaType=OCI_MANIFEST,
        config=_to_descriptor(OCI_CONFIG, config_blob, {}),
        layers=layers,
    )
    return manifest, [config_blob, *documents]


def to_oci_manifest(manifest: Manifest) -> Manifest:
    """Return an image manifest with OCI media types, as an OCI index requires."""
    if manifest.mediaType != DOCKER_MANIFEST:
        return manifest
    return replace(
        manifest,
        mediaType=OCI_MANIFEST,
        config=replace(manifest.config, mediaType=OCI_CONFIG),
        layers=[replace(layer, mediaType=f"{OCI_LAYER}+gzip") for layer in manifest.layers],
    )


def annotate_manifest(document: bytes, annotations: Mapping[str, str]) -> bytes:
    """Add annotations to an image manifest, converting it to OCI, which supports them."""
    manifest = parse_manifest(document)
    assert isinstance(manifest, Manifest)
    merged = {**manifest.annotations, **annotations}
    return encode_manifest(replace(to_oci_manifest(manifest), annotations=merged))


def _to_descriptor(media_type: str, document: bytes, annotations: dict[str, str]) -> Descriptor:
    return Descriptor(
        mediaType=media_type, digest=digest_of(document), size=len(document),
        annotations=annotations,
    )  # fmt: skip
