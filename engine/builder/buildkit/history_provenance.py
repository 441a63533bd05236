"""Generate the provenance documents of history records, and their descriptors for clients."""

from __future__ import annotations

import time
from typing import Any

import msgspec

from engine.builder.attestations.core.manifest import IN_TOTO_MEDIA_TYPE, PREDICATE_TYPE_ANNOTATION
from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.attestations.core.provenance import build_provenance, get_predicate_type
from engine.builder.buildkit.builds import ClientBuild
from engine.builder.buildkit.history import HistoryProvenance, HistoryRecord
from engine.core.images.platform import format_platform
from protos.buildkit.control_pb2 import BuildResultInfo, Descriptor
from skep.registry.core.digest import digest_of

_MAX_MODE_OPTIONS = ProvenanceOptions(is_max_mode=True)
_MAX_DOCUMENT_BYTES = 8 << 20


def generate_provenance(build: ClientBuild) -> tuple[list[HistoryProvenance], list[str]]:
    """Return the descriptors and documents of a build's provenance. This is CPU-bound."""
    descriptors, documents = [], []
    for image in build.build_results[-1].images if build.build_results else ():
        if image.capture is None:
            continue
        predicate = build_provenance(image.capture, image.target, _MAX_MODE_OPTIONS, time.time_ns())
        content = msgspec.json.encode(predicate)
        if len(content) <= _MAX_DOCUMENT_BYTES:
            platform = format_platform(image.target.platform)
            descriptors.append(HistoryProvenance(platform, digest_of(content), len(content)))
            documents.append(content.decode())
    return descriptors, documents


def to_result_fields(record: HistoryRecord) -> dict[str, Any]:
    """Return the fields of a `BuildHistoryRecord` that point to the provenance documents."""
    results = {
        provenance.platform: BuildResultInfo(
            Attestations=[
                Descriptor(
                    media_type=IN_TOTO_MEDIA_TYPE,
                    digest=provenance.digest,
                    size=provenance.size,
                    annotations={PREDICATE_TYPE_ANNOTATION: get_predicate_type(_MAX_MODE_OPTIONS)},
                )
            ]
        )
        for provenance in record.provenance
    }
    return (
        {"Results": results} if len(results) > 1 else {"Result": next(iter(results.values()), None)}
    )
