"""Create history records, stream them to clients, and serve their logs and provenance."""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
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
from engine.builder.buildkit.progress import to_status_responses, to_timestamp
from engine.builder.progress.events import ProgressEvent, Vertex, VertexWarning
from engine.images.core.platform import format_platform
from protos.buildkit import content_pb2 as wire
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
from skep.api.errors import NotFound
from skep.api.url_credentials import redact_credentials
from skep.process.tasks import cancel
from skep.registry.core.digest import digest_of
from skep.transport.h2.call import Call
from skep.transport.h2.server import Handler, server_streaming_handler, unary_handler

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
    """Yield an event for each existing build, then stream further events as builds change."""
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


# Serve the blobs of history records: progress logs and provenance documents.
#
# Source:  BuildKit's `application/vnd.buildkit.status.v0`: length-prefixed messages.

LOG_MEDIA_TYPE = "application/vnd.buildkit.status.v0"

_CHUNK_BYTES = 1 << 20


def compute_log_digest(events: Iterable[ProgressEvent]) -> tuple[str, int]:
    """Return the digest and the size of a build's log."""
    digest, size = hashlib.sha256(), 0
    for chunk in _encode_log(events):
        digest.update(chunk)
        size += len(chunk)
    return f"sha256:{digest.hexdigest()}", size


class HistoryContentService:
    """Implements containerd's Content service for the blobs that history records refer to."""

    def __init__(self, history: BuildHistory) -> None:
        self._history = history

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by gRPC method path."""
        prefix = "/containerd.services.content.v1.Content"
        return {
            f"{prefix}/Info": unary_handler(wire.InfoRequest, self._info),
            f"{prefix}/Read": server_streaming_handler(wire.ReadContentRequest, self._read),
        }

    async def _info(self, request: wire.InfoRequest, _: Call) -> wire.InfoResponse:
        _ref, size, _index = await self._locate_blob(request.digest)
        return wire.InfoResponse(info=wire.Info(digest=request.digest, size=size))

    async def _read(
        self, request: wire.ReadContentRequest, _: Call
    ) -> AsyncGenerator[wire.ReadContentResponse, None]:
        ref, _size, index = await self._locate_blob(request.digest)
        if index is None:
            content = b"".join(_encode_log(await self._history.read_events(ref)))
        else:
            content = (await self._history.read_provenance(ref))[index].encode()
        end = request.offset + request.size if request.size else len(content)
        for offset in range(request.offset, min(end, len(content)), _CHUNK_BYTES):
            chunk = content[offset : min(offset + _CHUNK_BYTES, end)]
            yield wire.ReadContentResponse(offset=offset, data=chunk)

    async def _locate_blob(self, digest: str) -> tuple[str, int, int | None]:
        """Return a blob's build ref, its size, and its provenance index (None for the log).

        Errors:  NotFound.
        """
        for record in await self._history.list_records():
            if digest and record.log_digest == digest:
                return record.ref, record.log_size, None
            for index, provenance in enumerate(record.provenance):
                if provenance.digest == digest:
                    return record.ref, provenance.size, index
        raise NotFound(f"content {digest[:100]}: not found")


def _encode_log(events: Iterable[ProgressEvent]) -> Iterator[bytes]:
    for response in to_status_responses(events):
        message = response.SerializeToString()
        yield len(message).to_bytes(4, "little") + message
