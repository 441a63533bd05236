"""The LLBBridge service (gateway API): a client solves its build and returns the result."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress

from engine.builder.buildkit.builds import BuildRegistry, ClientBuild
from engine.builder.buildkit.llb_sources import parse_remote_source
from engine.builder.buildkit.readable_refs import ReadableRef
from engine.builder.buildkit.solver import BuildKitSolver
from engine.builder.buildkit.worker import describe_worker
from engine.builder.env import BuildEnv
from protos.buildkit import gateway_pb2 as wire
from skep.api.errors import InvalidArgument, NotFound, Unsupported
from skep.transport.h2.call import Call
from skep.transport.h2.server import Handler, unary_handler

_BUILD_ID_HEADER = "buildkit-controlapi-buildid"
# Clients need `return` to finish a build, and `reference.output` to base one build on another.
_FRONTEND_CAPS = (
    "solve.base",
    "return",
    "returnmap",
    "proto.refarray",
    "gateway.evaluate",
    "gateway.solve.evaluate",
    "reference.output",
    "frontend.inputs",
    "frontend.caps",
    "readfile",
    "statfile",
)
# The first three allow clients to request attestations, multiple exporters and cache size limits.
# The remaining capabilities are used by the LLB definitions of Git and HTTP sources.
_LLB_CAPS = (
    "exporter.image.attestations",
    "exporter.multiple",
    "gc.freespacefilter",
    "constraints",
    "file.base",
    "meta.description",
    "platform",
    "source.git",
    "source.git.fullurl",
    "source.git.httpauth",
    "source.git.keepgitdir",
    "source.git.knownsshhosts",
    "source.git.mountsshsock",
    "source.git.subdir",
    "source.http",
    "source.http.checksum",
)


class BridgeService:
    """Implements the LLBBridge service."""

    def __init__(self, env: BuildEnv, solver: BuildKitSolver, builds: BuildRegistry) -> None:
        self._env = env
        self._solver = solver
        self._builds = builds

    def handlers(self) -> Mapping[str, Handler]:
        """Return the handlers by gRPC method path."""
        methods = {
            "Ping": unary_handler(wire.PingRequest, self._ping),
            "Solve": unary_handler(wire.SolveRequest, self._solve),
            "Evaluate": unary_handler(wire.EvaluateRequest, self._evaluate),
            "ReadFile": unary_handler(wire.ReadFileRequest, self._read_file),
            "StatFile": unary_handler(wire.StatFileRequest, self._stat_file),
            "Return": unary_handler(wire.ReturnRequest, self._return),
        }
        prefix = "/moby.buildkit.v1.frontend.LLBBridge"
        return {f"{prefix}/{name}": handler for name, handler in methods.items()}

    async def _ping(self, _: wire.PingRequest, call: Call) -> wire.PongResponse:
        if call.header(_BUILD_ID_HEADER):
            with suppress(NotFound):
                # The lookup sets `gateway_connected`, which `Control.Solve` waits for.
                await self._attach_to_build(call)
        frontend_caps, llb_caps = (
            [wire.APICap(ID=name, Enabled=True) for name in names]
            for names in (_FRONTEND_CAPS, _LLB_CAPS)
        )
        return wire.PongResponse(
            FrontendAPICaps=frontend_caps,
            LLBCaps=llb_caps,
            Workers=[await describe_worker(self._env)],
        )

    async def _solve(self, request: wire.SolveRequest, call: Call) -> wire.SolveResponse:
        """Run a build, and return references to its result, which stays in the daemon."""
        build = await self._attach_to_build(call)
        if request.SourcePolicies:
            raise Unsupported("source policies are not supported")
        if not request.Frontend:
            files = await self._solver.fetch(build, parse_remote_source(request.Definition))
            return wire.SolveResponse(result=files)
        result = await self._solver.solve(
            build,
            request.Frontend,
            request.FrontendOpt,
            request.FrontendInputs,
            request.CacheImports,
        )
        return wire.SolveResponse(result=result)

    async def _evaluate(self, request: wire.EvaluateRequest, _: Call) -> wire.EvaluateResponse:
        """Check that the result exists. `Solve` has already evaluated it."""
        self._builds.get_result(request.Ref)
        return wire.EvaluateResponse()

    async def _read_file(self, request: wire.ReadFileRequest, call: Call) -> wire.ReadFileResponse:
        files, byte_range = await self._get_readable_ref(request.Ref, call), request.Range
        data = await asyncio.to_thread(
            files.read, request.FilePath, byte_range.Offset, byte_range.Length
        )
        return wire.ReadFileResponse(Data=data)

    async def _stat_file(self, request: wire.StatFileRequest, call: Call) -> wire.StatFileResponse:
        files = await self._get_readable_ref(request.Ref, call)
        return wire.StatFileResponse(stat=await asyncio.to_thread(files.stat, request.Path))

    async def _get_readable_ref(self, ref: str, call: Call) -> ReadableRef:
        """Return a remote source that the client has fetched. Errors: NotFound."""
        build = await self._attach_to_build(call)
        if ref not in build.readable_refs:
            raise NotFound(f"no such ref: {ref[:200]}")
        return build.readable_refs[ref]

    async def _return(self, request: wire.ReturnRequest, call: Call) -> wire.ReturnResponse:
        """Accept the client's final result, which `Control.Solve` then exports."""
        build = await self._attach_to_build(call)
        if build.return_request.done():
            raise InvalidArgument("Return was already called for this build")
        build.return_request.set_result(request)
        return wire.ReturnResponse()

    async def _attach_to_build(self, call: Call) -> ClientBuild:
        """Return the build that a call belongs to, and mark its gateway client as connected.

        Errors:  NotFound.
        """
        build = await self._builds.wait_for_build(call.header(_BUILD_ID_HEADER))
        build.gateway_connected.set()
        return build
