"""Builds that have ended, as BuildKit's clients list them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping

from api.url_credentials import redact_credentials
from engine.builder.buildkit.builds import Builds, ClientBuild
from engine.builder.buildkit.history import BuildHistory, HistoryExport, HistoryRecord
from engine.builder.buildkit.history_content import LOG_TYPE, describe
from engine.builder.buildkit.history_provenance import provenance_of, to_results
from engine.builder.buildkit.progress import moment
from engine.builder.progress.events import Vertex, VertexWarning
from process.tasks import cancel
from protos.buildkit.control_pb2 import (
    COMPLETE,
    DELETED,
    STARTED,
    BuildHistoryEvent,
    BuildHistoryRecord,
    BuildHistoryRequest,
    Descriptor,
    Exporter,
)
from protos.buildkit.status_pb2 import Status


async def to_past(
    build: ClientBuild, outcome: Mapping[str, str] | Status, ended_ns: int
) -> tuple[HistoryRecord, list[str]]:
    """Return what is kept of a build, and the documents of its provenance.

    `outcome` is what its client was told, or its error.
    """
    request, news = build.request, build.journal.events
    (log_digest, log_size), (provenance, documents) = await asyncio.to_thread(
        lambda: (describe(news), provenance_of(build))
    )
    steps = {each.id: each for each in news if isinstance(each, Vertex)}.values()
    error = outcome if isinstance(outcome, Status) else Status()
    past = HistoryRecord(
        ref=build.ref,
        frontend=request.Frontend,
        attributes={name: redact_credentials(text) for name, text in request.FrontendAttrs.items()},
        exports=[HistoryExport(each.Type, dict(each.Attrs)) for each in request.Exporters],
        response={} if isinstance(outcome, Status) else dict(outcome),
        code=error.code,
        message=redact_credentials(error.message),
        begun_ns=build.begun_ns,
        ended_ns=ended_ns,
        steps=len(steps),
        cached=sum(each.is_cached for each in steps),
        completed=sum(each.completed_ns > 0 for each in steps),
        warnings=sum(isinstance(each, VertexWarning) for each in news),
        log_digest=log_digest,
        log_size=log_size,
        provenance=provenance,
    )
    return past, documents


def to_record(build: HistoryRecord) -> BuildHistoryRecord:
    """Return a build as it is listed."""
    log = Descriptor(media_type=LOG_TYPE, digest=build.log_digest, size=build.log_size)
    return BuildHistoryRecord(
        Ref=build.ref,
        Frontend=build.frontend,
        FrontendAttrs=build.attributes,
        Exporters=[Exporter(Type=each.kind, Attrs=each.attributes) for each in build.exports],
        ExporterResponse=build.response,
        error=Status(code=build.code, message=build.message) if build.code else None,
        CreatedAt=moment(build.begun_ns),
        CompletedAt=moment(build.ended_ns),
        logs=log if build.log_digest else None,
        pinned=build.is_pinned,
        numTotalSteps=build.steps,
        numCachedSteps=build.cached,
        numCompletedSteps=build.completed,
        numWarnings=build.warnings,
        **to_results(build),
    )


async def listen(
    history: BuildHistory, builds: Builds, request: BuildHistoryRequest
) -> AsyncGenerator[BuildHistoryEvent, None]:
    """Yield an event for each build that there is, and for each change from then on."""
    sent: dict[str, BuildHistoryEvent] = {}
    while True:
        changing = asyncio.create_task(history.changed.wait())
        try:
            now = await _events(history, builds, request)
            for ref, event in now.items():
                if sent.get(ref) != event:
                    yield event
            for ref in sent.keys() - now.keys():
                yield BuildHistoryEvent(type=DELETED, record=BuildHistoryRecord(Ref=ref))
            if request.EarlyExit:
                return
            sent = now
            await changing
        finally:
            await cancel(changing)


async def _events(
    history: BuildHistory, builds: Builds, request: BuildHistoryRequest
) -> dict[str, BuildHistoryEvent]:
    """Return the last event of each build that is asked for."""
    past = [] if request.ActiveOnly else await history.all()
    found = [
        *(BuildHistoryEvent(type=COMPLETE, record=to_record(each)) for each in past),
        *(BuildHistoryEvent(type=STARTED, record=_begun(each)) for each in builds.running()),
    ]
    asked = [each for each in found if request.Ref in {"", each.record.Ref}]
    return {each.record.Ref: each for each in asked[-request.Limit :]}


def _begun(build: ClientBuild) -> BuildHistoryRecord:
    request = build.request
    return BuildHistoryRecord(
        Ref=build.ref,
        Frontend=request.Frontend,
        FrontendAttrs=request.FrontendAttrs,
        Exporters=request.Exporters,
        CreatedAt=moment(build.begun_ns),
    )
