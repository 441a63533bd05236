"""BuildKit's Control service: Solve, Status, Session, DiskUsage, Prune, history and workers."""

from __future__ import annotations

import re
import time
from collections.abc import AsyncGenerator, Iterable, Mapping

from engine.builder.buildkit.builds import BuildRegistry, ClientBuild
from engine.builder.buildkit.errors import ClientReportedError, to_status
from engine.builder.buildkit.history import BuildHistory
from engine.builder.buildkit.history_records import create_history_record, watch_history
from engine.builder.buildkit.progress import to_status_responses, to_timestamp
from engine.builder.buildkit.solver import BuildKitSolver, parse_exporters
from engine.builder.buildkit.worker import describe_worker, get_builder_version
from engine.builder.cache.core.usage import CacheUsage, PruneRule, matches_filters
from engine.builder.cache.prune import list_cache_usage, prune
from engine.builder.env import BuildEnv
from engine.builder.exporters.export import authorize_exports
from engine.builder.plan.export_options import check_exporter
from engine.builder.progress.events import CANCELED
from protos.buildkit import control_pb2 as wire
from protos.buildkit.control_pb2 import PruneRequest, UsageRecord
from protos.buildkit.status_pb2 import Status
from skep.api.errors import InvalidArgument, SkepError, Unsupported
from skep.process.tasks import run_to_completion
from skep.transport.h2.call import Call
from skep.transport.h2.server import Handler, server_streaming_handler, unary_handler
from skep.transport.h2.status import CANCELLED

# Each message costs both peers an HTTP/2 window update and a ping, so progress is sent in batches.
_STATUS_INTERVAL_S = 0.05

_FILTER = re.compile(r"([a-z]+)(?:(==|~=)(.*))?")


class ControlService:
    """Implements the Control service, except `Session`, which `BuildKitServer` serves."""

    def __init__(
        self, env: BuildEnv, solver: BuildKitSolver, builds: BuildRegistry, history: BuildHistory
    ) -> None:
        self._env = env
        self._solver = solver
        self._builds = builds
        self._history = history

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by gRPC method path."""
        methods = {
            "ListWorkers": unary_handler(wire.ListWorkersRequest, self._list_workers),
            "Info": unary_handler(wire.InfoRequest, self._info),
            "Solve": unary_handler(wire.SolveRequest, self._solve),
            "Status": server_streaming_handler(wire.StatusRequest, self._status),
            "DiskUsage": unary_handler(wire.DiskUsageRequest, self._disk_usage),
            "Prune": server_streaming_handler(wire.PruneRequest, self._prune),
            "ListenBuildHistory": server_streaming_handler(
                wire.BuildHistoryRequest, self._listen_history
            ),
            "UpdateBuildHistory": unary_handler(
                wire.UpdateBuildHistoryRequest, self._update_history
            ),
        }
        return {f"/moby.buildkit.v1.Control/{name}": handler for name, handler in methods.items()}

    async def _list_workers(self, _: wire.ListWorkersRequest, __: Call) -> wire.ListWorkersResponse:
        return wire.ListWorkersResponse(record=[await describe_worker(self._env)])

    async def _info(self, _: wire.InfoRequest, __: Call) -> wire.InfoResponse:
        return wire.InfoResponse(buildkitVersion=get_builder_version(self._env))

    async def _solve(self, request: wire.SolveRequest, call: Call) -> wire.SolveResponse:
        """Run a build to completion. Cancelling the RPC cancels the build."""
        if call.access is not None:
            names = (exporter.Attrs.get("name") for exporter in request.Exporters)
            outputs = [exporter.Type for exporter in request.Exporters]
            call.access.annotate(
                name=",".join(filter(None, names)),
                outputs=outputs,
                internal=request.Internal,
                allow=list(request.Entitlements),
            )
        build = self._builds.start(request)
        outcome: dict[str, str] | Status = Status(code=CANCELLED, message=CANCELED)
        try:
            outcome = await self._run(build)
        except SkepError as error:
            outcome = to_status(error)
            raise
        finally:
            await build.stop()
            self._builds.finish(build)
            if not request.Internal:
                await run_to_completion(self._add_to_history(build, outcome))
        return wire.SolveResponse(ExporterResponse=outcome)

    async def _add_to_history(self, build: ClientBuild, outcome: dict[str, str] | Status) -> None:
        """Add a finished build to the history."""
        record, documents = await create_history_record(build, outcome, time.time_ns())
        await self._history.add(record, build.journal.events, documents)

    async def _run(self, build: ClientBuild) -> dict[str, str]:
        """Solve and export a build; return the exporter response."""
        request = build.request
        if request.HasField("SourcePolicy"):
            raise Unsupported("source policies are not supported")
        if getattr(request.Definition, "def"):
            raise Unsupported("LLB definitions are not supported: use the frontend dockerfile.v0")
        exports = parse_exporters(request)
        for export in exports:
            check_exporter(export.kind, export.attributes)
        authorize_exports(self._env, exports)
        if request.Frontend:
            # Clients from before 2022 send the whole request in this call, without LLBBridge.
            result = await self._solver.solve(
                build, request.Frontend, request.FrontendAttrs, request.FrontendInputs
            )
        else:
            returned = await build.wait_for_return()
            if returned.HasField("error"):
                raise ClientReportedError(returned.error)
            result = returned.result
        return await self._solver.export(build, result)

    async def _status(
        self, request: wire.StatusRequest, _: Call
    ) -> AsyncGenerator[wire.StatusResponse, None]:
        """Stream a build's vertexes and logs from the beginning, even if it has finished."""
        if request.Ref not in self._builds and await self._history.has(request.Ref):
            for response in to_status_responses(await self._history.read_events(request.Ref)):
                yield response
            return
        build = await self._builds.wait_for_build(request.Ref)
        async for events in build.journal.follow(_STATUS_INTERVAL_S):
            for response in to_status_responses(events):
                yield response

    async def _disk_usage(self, request: wire.DiskUsageRequest, _: Call) -> wire.DiskUsageResponse:
        filters = parse_filters(request.filter)
        entries = [
            entry for entry in await list_cache_usage(self._env) if matches_filters(entry, filters)
        ]
        return wire.DiskUsageResponse(record=map(_to_usage_record, entries))

    async def _prune(
        self, request: wire.PruneRequest, _: Call
    ) -> AsyncGenerator[wire.UsageRecord, None]:
        for entry in await prune(self._env, _to_prune_rule(request)):
            yield _to_usage_record(entry)

    def _listen_history(
        self, request: wire.BuildHistoryRequest, _: Call
    ) -> AsyncGenerator[wire.BuildHistoryEvent, None]:
        return watch_history(self._history, self._builds, request)

    async def _update_history(
        self, request: wire.UpdateBuildHistoryRequest, call: Call
    ) -> wire.UpdateBuildHistoryResponse:
        if call.access is not None:
            call.access.annotate(name=request.Ref, delete=request.Delete)
        if request.Delete:
            await self._history.remove(request.Ref)
        elif not request.Finalize:
            await self._history.pin(request.Ref, is_pinned=request.Pinned)
        return wire.UpdateBuildHistoryResponse()


def _to_usage_record(entry: CacheUsage) -> UsageRecord:
    """Convert a cache entry to its protobuf message."""
    return UsageRecord(
        ID=entry.id,
        Mutable=entry.is_mutable,
        InUse=entry.is_in_use,
        Size=entry.size,
        CreatedAt=to_timestamp(entry.created_ns),
        LastUsedAt=to_timestamp(entry.used_ns),
        UsageCount=entry.uses,
        Description=entry.description,
        RecordType=entry.kind,
        Shared=entry.is_shared,
        Parents=entry.parents,
    )


def _to_prune_rule(request: PruneRequest) -> PruneRule:
    """Convert a prune request to a rule. Errors: InvalidArgument."""
    return PruneRule(
        filters=parse_filters(request.filter),
        all=request.all,
        keep_ns=request.keepDuration,
        reserved_bytes=request.reservedSpace,
        max_used_bytes=request.maxUsedSpace,
        min_free_bytes=request.minFreeSpace,
    )


def parse_filters(texts: Iterable[str]) -> Mapping[str, list[str]]:
    """Parse filters such as `type==regular,inuse` into values by name. Errors: InvalidArgument."""
    filters: dict[str, list[str]] = {}
    for text in filter(None, ",".join(texts).split(",")):
        match = _FILTER.fullmatch(text)
        if match is None:
            raise InvalidArgument(f"invalid filter '{text}'")
        filters.setdefault(match[1], []).extend([match[3]] if match[2] else [])
    return filters
