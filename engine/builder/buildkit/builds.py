"""Track the builds of BuildKit clients by their ref, the build ID that the client chooses.

One build consists of several gRPC calls, which may arrive in any order. The first call registers
the build, and any call that arrives before `Control.Solve` waits until that call has started it.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from typing import Any, TypeVar

from engine.builder.buildkit.readable_refs import ReadableRef
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildResult, BuiltImage
from protos.buildkit.control_pb2 import SolveRequest
from protos.buildkit.gateway_pb2 import ReturnRequest
from skep.api.errors import Conflict, InvalidArgument, NotFound

_START_TIMEOUT_S = 5.0
_GATEWAY_TIMEOUT_S = 30.0

T = TypeVar("T")


class ClientBuild:
    """The state of one build: its request, progress and results, and the client's `Return` call.

    `readable_refs` are the remote sources that the client may read, by ref. `cleanup` releases them
    when the build ends. `connections` holds the IDs of the client connections that keep a finished
    build in the registry.
    """

    def __init__(self, ref: str) -> None:
        self.ref = ref
        self.journal = ProgressJournal()
        self.request = SolveRequest()
        self.started_ns = 0
        self.started = asyncio.Event()
        self.gateway_connected = asyncio.Event()
        self.return_request: asyncio.Future[ReturnRequest] = (
            asyncio.get_running_loop().create_future()
        )
        self.results_by_id: dict[str, tuple[BuildResult, BuiltImage]] = {}
        self.build_results: list[BuildResult] = []
        self.readable_refs: dict[str, ReadableRef] = {}
        self.cleanup = ExitStack()
        self.is_finished = False
        self.connections: set[int] = set()
        self._tasks: set[asyncio.Task[Any]] = set()

    def add_result(self, result: BuildResult) -> list[str]:
        """Keep a result until the build is dropped; return a result ID for each of its images."""
        self.build_results.append(result)
        result_ids = []
        for image in result.images:
            result_ids.append(f"{self.ref}/{len(self.results_by_id)}")
            self.results_by_id[result_ids[-1]] = result, image
        return result_ids

    async def wait_for_return(self) -> ReturnRequest:
        """Wait for the client's `LLBBridge.Return` call, and return its request.

        Errors:  InvalidArgument if the client does not connect to the LLBBridge service in time.
        """
        try:
            async with asyncio.timeout(_GATEWAY_TIMEOUT_S):
                await self.gateway_connected.wait()
        except TimeoutError:
            raise InvalidArgument(
                "the request specifies no frontend, and the client made no LLBBridge call within "
                f"{_GATEWAY_TIMEOUT_S:.0f} s: use the frontend dockerfile.v0"
            ) from None
        return await self.return_request

    async def run_task(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run part of the build as a task that `stop` can cancel, and return its result."""
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        try:
            return await task
        finally:
            self._tasks.discard(task)

    async def stop(self) -> None:
        """Cancel the build's tasks, and wait until they have cleaned up."""
        if tasks := list(self._tasks):
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


class BuildRegistry:
    """The current builds by ref.

    A finished build is kept until all connections that were open when it finished have closed: its
    client may still request its progress, and other builds may use its results as inputs.
    """

    def __init__(self, release: Callable[[BuildResult], None]) -> None:
        """`release` is called with each result when its build is dropped."""
        self._release = release
        self._builds: dict[str, ClientBuild] = {}
        self._connections: set[int] = set()
        self._connection_ids = count()

    @contextmanager
    def track_connection(self) -> Iterator[None]:
        """Register an open client connection for the duration of the block."""
        connection_id = next(self._connection_ids)
        self._connections.add(connection_id)
        try:
            yield
        finally:
            self._connections.discard(connection_id)
            for build in list(self._builds.values()):
                build.connections.discard(connection_id)
                if build.is_finished and not build.connections:
                    self._drop(build)

    def start(self, request: SolveRequest) -> ClientBuild:
        """Start the build of a `Control.Solve` request. Errors: InvalidArgument, Conflict."""
        if not request.Ref:
            raise InvalidArgument("the build request has no ref")
        build = self._ensure_entry(request.Ref)
        if build.started.is_set():
            raise Conflict(f"build {request.Ref} already exists")
        build.request = request
        build.started_ns = time.time_ns()
        build.started.set()
        return build

    def list_running(self) -> list[ClientBuild]:
        """Return the unfinished builds, except those that the client marked `Internal`."""
        return [
            build
            for build in self._builds.values()
            if build.started.is_set() and not build.is_finished and not build.request.Internal
        ]

    def __contains__(self, ref: str) -> bool:
        """Return whether a build with this ref is pending, running or recently finished."""
        return ref in self._builds

    async def wait_for_build(self, ref: str) -> ClientBuild:
        """Wait briefly for a build to start, and return it. Errors: NotFound."""
        build = self._ensure_entry(ref)
        with suppress(TimeoutError):
            async with asyncio.timeout(_START_TIMEOUT_S):
                await build.started.wait()
        if not build.started.is_set():
            self._builds.pop(ref, None)
            raise NotFound(f"no such build: {ref}")
        return build

    def finish(self, build: ClientBuild) -> None:
        """Mark a build as finished, and release the sources that it fetched."""
        build.is_finished = True
        build.journal.close()
        build.readable_refs.clear()
        build.cleanup.close()
        build.connections = set(self._connections)
        if not build.connections:
            self._drop(build)

    def get_result(self, result_id: str) -> tuple[BuildResult, BuiltImage]:
        """Return a result of any build by its ID. Errors: NotFound."""
        build = self._builds.get(result_id.rpartition("/")[0])
        if build is None or result_id not in build.results_by_id:
            raise NotFound(f"no such result: {result_id}")
        return build.results_by_id[result_id]

    def _ensure_entry(self, ref: str) -> ClientBuild:
        if ref not in self._builds:
            self._builds[ref] = ClientBuild(ref)
        return self._builds[ref]

    def _drop(self, build: ClientBuild) -> None:
        self._builds.pop(build.ref, None)
        for result in build.build_results:
            self._release(result)
