"""How the images of past builds came to be, as clients find and read it."""

from __future__ import annotations

import time
from typing import Any

import msgspec

from engine.builder.attestations.core.manifest import IN_TOTO_MEDIA_TYPE, PREDICATE_TYPE
from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.attestations.core.provenance import build_provenance, predicate_type
from engine.builder.buildkit.builds import ClientBuild
from engine.builder.buildkit.history import HistoryProvenance, HistoryRecord
from engine.core.images.digest import digest_of
from engine.core.images.platform import format_platform
from protos.buildkit.control_pb2 import BuildResultInfo, Descriptor

_FULL = ProvenanceOptions(is_full=True)
_MOST_BYTES = 8 << 20


def provenance_of(build: ClientBuild) -> tuple[list[HistoryProvenance], list[str]]:
    """Return what is kept of each image of a build, and the documents. Takes a while."""
    found, documents = [], []
    for image in build.built[-1].images if build.built else ():
        if image.capture is None:
            continue
        told = build_provenance(image.capture, image.target, _FULL, time.time_ns())
        content = msgspec.json.encode(told)
        if len(content) <= _MOST_BYTES:
            platform = format_platform(image.target.platform)
            found.append(HistoryProvenance(platform, digest_of(content), len(content)))
            documents.append(content.decode())
    return found, documents


def to_results(build: HistoryRecord) -> dict[str, Any]:
    """Return the fields of a record by which clients find the documents."""
    found = {
        each.platform: BuildResultInfo(
            Attestations=[
                Descriptor(
                    media_type=IN_TOTO_MEDIA_TYPE,
                    digest=each.digest,
                    size=each.size,
                    annotations={PREDICATE_TYPE: predicate_type(_FULL)},
                )
            ]
        )
        for each in build.provenance
    }
    return {"Results": found} if len(found) > 1 else {"Result": next(iter(found.values()), None)}
