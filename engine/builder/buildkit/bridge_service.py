"""The service LLBBridge: a client describes its build, and says which result it wants."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress

from api.errors import InvalidArgument, NotFound, Unsupported
from engine.builder.buildkit.builds import Builds, ClientBuild
from engine.builder.buildkit.http2.call import Call
from engine.builder.buildkit.http2.methods import one
from engine.builder.buildkit.http2.server import Handler
from engine.builder.buildkit.llb_sources import read_remote
from engine.builder.buildkit.readable_refs import LookedInto
from engine.builder.buildkit.solver import Solver
from engine.builder.buildkit.worker import worker
from engine.builder.env import BuildEnv
from protos.buildkit import gateway_pb2 as wire

_BUILD_HEADER = "buildkit-controlapi-buildid"
# Without `return` clients never end a build; `reference.output` lets one build stand on another.
_FEATURES = (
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
# By the first three clients know that they may ask for attestations, for several results at once,
# and for limits of the cache. The others are in graphs that mean files behind an address.
_GRAPH_FEATURES = (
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


class Bridge:
    """Answers the service's methods."""

    def __init__(self, env: BuildEnv, solver: Solver, builds: Builds) -> None:
        self._env = env
        self._solver = solver
        self._builds = builds

    def handlers(self) -> Mapping[str, Handler]:
        """Return the methods by their paths."""
        methods = {
            "Ping": one(wire.PingRequest, self._ping),
            "Solve": one(wire.SolveRequest, self._solve),
            "Evaluate": one(wire.EvaluateRequest, self._evaluate),
            "ReadFile": one(wire.ReadFileRequest, self._read_file),
            "StatFile": one(wire.StatFileRequest, self._stat_file),
            "Return": one(wire.ReturnRequest, self._return),
        }
        prefix = "/moby.buildkit.v1.frontend.LLBBridge"
        return {f"{prefix}/{name}": each for name, each in methods.items()}

    async def _ping(self, _: wire.PingRequest, call: Call) -> wire.PongResponse:
        if call.header(_BUILD_HEADER):
            with suppress(NotFound):
                await self._build(call)  # tells `Control.Solve` that its client is here
        features, graph_features = (
            [wire.APICap(ID=each, Enabled=True) for each in names]
            for names in (_FEATURES, _GRAPH_FEATURES)
        )
        return wire.PongResponse(
            FrontendAPICaps=features, LLBCaps=graph_features, Workers=[await worker(self._env)]
        )

    async def _solve(self, request: wire.SolveRequest, call: Call) -> wire.SolveResponse:
        """Run the steps of a build and return its result, which stays here."""
        build = await self._build(call)
        if request.SourcePolicies:
            raise Unsupported("source policies are not supported")
        if not request.Frontend:
            files = await self._solver.fetch(build, read_remote(request.Definition))
            return wire.SolveResponse(result=files)
        result = await self._solver.solve(
            build, request.Frontend, request.FrontendOpt, request.FrontendInputs
        )
        return wire.SolveResponse(result=result)

    async def _evaluate(self, request: wire.EvaluateRequest, _: Call) -> wire.EvaluateResponse:
        """Return once a result is made: `Solve` has done it."""
        self._builds.result(request.Ref)
        return wire.EvaluateResponse()

    async def _read_file(self, request: wire.ReadFileRequest, call: Call) -> wire.ReadFileResponse:
        files, part = await self._files(request.Ref, call), request.Range
        data = await asyncio.to_thread(files.read, request.FilePath, part.Offset, part.Length)
        return wire.ReadFileResponse(Data=data)

    async def _stat_file(self, request: wire.StatFileRequest, call: Call) -> wire.StatFileResponse:
        files = await self._files(request.Ref, call)
        return wire.StatFileResponse(stat=await asyncio.to_thread(files.stat, request.Path))

    async def _files(self, ref: str, call: Call) -> LookedInto:
        """Return files that a client has fetched. Errors: NotFound."""
        build = await self._build(call)
        if ref not in build.files:
            raise NotFound(f"no such files: {ref[:200]}")
        return build.files[ref]

    async def _return(self, request: wire.ReturnRequest, call: Call) -> wire.ReturnResponse:
        """Take the client's choice: `Control.Solve` goes on with it."""
        build = await self._build(call)
        if build.returned.done():
            raise InvalidArgument("the build has been returned already")
        build.returned.set_result(request)
        return wire.ReturnResponse()

    async def _build(self, call: Call) -> ClientBuild:
        """Return the build that a call belongs to. Errors: NotFound."""
        build = await self._builds.find(call.header(_BUILD_HEADER))
        build.has_gateway.set()
        return build
