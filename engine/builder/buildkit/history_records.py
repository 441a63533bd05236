"""Create history records, and stream them to clients (`ListenBuildHistory`)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, Mapping
from typing import Any

import msgspec

from engine.builder.attestations.core.manifest import IN_TOTO_MEDIA_TYPE, PREDICATE_TYPE_ANNOTATION
from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.attestations.core.provenance import build_provenance, get_predicate_type
from engine.builder.buildkit.builds import BuildRegistry, ClientBuild
from engine.builder.buildkit.history import (
    BuildHistory,
    HistoryExport,
    HistoryProvenance,
    HistoryRecord,
)
from engine.builder.buildkit.history_content import LOG_MEDIA_TYPE, compute_log_digest
from engine.builder.buildkit.progress import to_timestamp
from engine.builder.progress.events import Vertex, VertexWarning
from engine.core.images.platform import format_platform
from protos.buildkit.control_pb2 import (
    COMPLETE,
    DELETED,
    STARTED,
    BuildHistoryEvent,
    BuildHistoryRecord,
    BuildHistoryRequest,
    BuildResultInfo,
    Descriptor,
    Exporter,
)
from protos.buildkit.status_pb2 import Status
from skep.api.url_credentials import redact_credentials
from skep.process.tasks import cancel
from skep.registry.core.digest import digest_of

_MAX_MODE_OPTIONS = ProvenanceOptions(is_max_mode=True)
_MAX_DOCUMENT_BYTES = 8 << 20


async def create_history_record(
    build: ClientBuild, outcome: Mapping[str, str] | Status, ended_ns: int
) -> tuple[HistoryRecord, list[str]]:
    """Return the history record of a finished build, and its provenance documents.

    `outcome` is the exporter response, or the error.
    """
    request, events = build.request, build.journal.events
    (log_digest, log_size), (provenance, documents) = await asyncio.to_thread(
        lambda: (compute_log_digest(events), _generate_provenance(build))
    )
    steps = {event.id: event for event in events if isinstance(event, Vertex)}.values()
    error = outcome if isinstance(outcome, Status) else Status()
    record = HistoryRecord(
        ref=build.ref,
        frontend=request.Frontend,
        attributes={name: redact_credentials(text) for name, text in request.FrontendAttrs.items()},
        exports=[
            HistoryExport(exporter.Type, dict(exporter.Attrs)) for exporter in request.Exporters
        ],
        response={} if isinstance(outcome, Status) else dict(outcome),
        code=error.code,
        message=redact_credentials(error.message),
        started_ns=build.started_ns,
        ended_ns=ended_ns,
        steps=len(steps),
        cached=sum(step.is_cached for step in steps),
        completed=sum(step.completed_ns > 0 for step in steps),
        warnings=sum(isinstance(event, VertexWarning) for event in events),
        log_digest=log_digest,
        log_size=log_size,
        provenance=provenance,
    )
    return record, documents


def _to_message(record: HistoryRecord) -> BuildHistoryRecord:
    """Convert a history record to its protobuf message."""
    log = Descriptor(media_type=LOG_MEDIA_TYPE, digest=record.log_digest, size=record.log_size)
    return BuildHistoryRecord(
        Ref=record.ref,
        Frontend=record.frontend,
        FrontendAttrs=record.attributes,
        Exporters=[
            Exporter(Type=export.kind, Attrs=export.attributes) for export in record.exports
        ],
        ExporterResponse=record.response,
        error=Status(code=record.code, message=record.message) if record.code else None,
        CreatedAt=to_timestamp(record.started_ns),
        CompletedAt=to_timestamp(record.ended_ns),
        logs=log if record.log_digest else None,
        pinned=record.is_pinned,
        numTotalSteps=record.steps,
        numCachedSteps=record.cached,
        numCompletedSteps=record.completed,
        numWarnings=record.warnings,
        **_to_result_fields(record),
    )


async def watch_history(
    history: BuildHistory, builds: BuildRegistry, request: BuildHistoryRequest
) -> AsyncGenerator[BuildHistoryEvent, None]:
    """Yield an event for each existing build, and then one for each change."""
    sent_events: dict[str, BuildHistoryEvent] = {}
    while True:
        change = asyncio.create_task(history.changed.wait())
        try:
            current_events = await _list_events(history, builds, request)
            for ref, event in current_events.items():
                if sent_events.get(ref) != event:
                    yield event
            for ref in sent_events.keys() - current_events.keys():
                yield BuildHistoryEvent(type=DELETED, record=BuildHistoryRecord(Ref=ref))
            if request.EarlyExit:
                return
            sent_events = current_events
            await change
        finally:
            await cancel(change)


async def _list_events(
    history: BuildHistory, builds: BuildRegistry, request: BuildHistoryRequest
) -> dict[str, BuildHistoryEvent]:
    """Return the latest event of each build that the request selects."""
    records = [] if request.ActiveOnly else await history.list_records()
    events = [
        *(BuildHistoryEvent(type=COMPLETE, record=_to_message(record)) for record in records),
        *(
            BuildHistoryEvent(type=STARTED, record=_to_started_message(build))
            for build in builds.list_running()
        ),
    ]
    selected = [event for event in events if request.Ref in {"", event.record.Ref}]
    return {event.record.Ref: event for event in selected[-request.Limit :]}


def _to_started_message(build: ClientBuild) -> BuildHistoryRecord:
    request = build.request
    return BuildHistoryRecord(
        Ref=build.ref,
        Frontend=request.Frontend,
        FrontendAttrs=request.FrontendAttrs,
        Exporters=request.Exporters,
        CreatedAt=to_timestamp(build.started_ns),
    )


def _generate_provenance(build: ClientBuild) -> tuple[list[HistoryProvenance], list[str]]:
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


def _to_result_fields(record: HistoryRecord) -> dict[str, Any]:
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
