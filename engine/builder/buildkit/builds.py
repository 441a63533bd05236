"""The builds of BuildKit's clients, by the name that a client gives each.

A client speaks of one build in several calls, which come in any order: the first to name it makes
its entry, and those that come before `Control.Solve` wait for that.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from typing import Any, TypeVar

from api.errors import Conflict, InvalidArgument, NotFound
from engine.builder.buildkit.readable_refs import LookedInto
from engine.builder.progress.journal import ProgressJournal
from engine.builder.requests import BuildResult, BuiltImage
from protos.buildkit.control_pb2 import SolveRequest
from protos.buildkit.gateway_pb2 import ReturnRequest

_BEGIN_TIMEOUT_S = 5.0
_GATEWAY_TIMEOUT_S = 30.0

Outcome = TypeVar("Outcome")


class ClientBuild:
    """One build: what was asked, what happened, what its client returned.

    `files` are those from elsewhere that the client reads, by names for them; `lent` gives them
    back in the end.
    """

    def __init__(self, ref: str) -> None:
        self.ref = ref
        self.journal = ProgressJournal()
        self.request = SolveRequest()
        self.begun_ns = 0
        self.begun = asyncio.Event()
        self.has_gateway = asyncio.Event()
        self.returned: asyncio.Future[ReturnRequest] = asyncio.get_running_loop().create_future()
        self.results: dict[str, tuple[BuildResult, BuiltImage]] = {}
        self.built: list[BuildResult] = []
        self.files: dict[str, LookedInto] = {}
        self.lent = ExitStack()
        self.has_ended = False
        self.connections: set[int] = set()
        self._work: set[asyncio.Task[Any]] = set()

    def keep(self, built: BuildResult) -> list[str]:
        """Keep a result until the build is dropped; return a name for each of its images."""
        self.built.append(built)
        names = []
        for image in built.images:
            names.append(f"{self.ref}/{len(self.results)}")
            self.results[names[-1]] = built, image
        return names

    async def wait_for_return(self) -> ReturnRequest:
        """Return the result that the client chooses over LLBBridge.

        Errors:  InvalidArgument if the client never calls that service.
        """
        try:
            async with asyncio.timeout(_GATEWAY_TIMEOUT_S):
                await self.has_gateway.wait()
        except TimeoutError:
            raise InvalidArgument(
                "the request names no frontend, and the client made no LLBBridge call within "
                f"{_GATEWAY_TIMEOUT_S:.0f} s: use the frontend dockerfile.v0"
            ) from None
        return await self.returned

    async def work(self, doing: Coroutine[Any, Any, Outcome]) -> Outcome:
        """Return the outcome of a part of the build, which `stop` cancels."""
        task = asyncio.create_task(doing)
        self._work.add(task)
        try:
            return await task
        finally:
            self._work.discard(task)

    async def stop(self) -> None:
        """Cancel what still works, and return when it has cleaned up."""
        if work := list(self._work):
            for task in work:
                task.cancel()
            await asyncio.wait(work)


class Builds:
    """Entries of builds by name.

    One that has ended stays while a connection of its time is open: its client may still ask for
    its progress, and other builds stand on its results.
    """

    def __init__(self, release: Callable[[BuildResult], None]) -> None:
        """Begin. release: called with each result that nobody can name any more."""
        self._release = release
        self._builds: dict[str, ClientBuild] = {}
        self._connections: set[int] = set()
        self._numbers = count()

    @contextmanager
    def connection(self) -> Iterator[None]:
        """Note that a client's connection is open during the block."""
        number = next(self._numbers)
        self._connections.add(number)
        try:
            yield
        finally:
            self._connections.discard(number)
            for build in list(self._builds.values()):
                build.connections.discard(number)
                if build.has_ended and not build.connections:
                    self._drop(build)

    def begin(self, request: SolveRequest) -> ClientBuild:
        """Return the entry of a build that `Control.Solve` begins. Errors: Conflict."""
        if not request.Ref:
            raise InvalidArgument("a build without a name")
        build = self._entry(request.Ref)
        if build.begun.is_set():
            raise Conflict(f"build {request.Ref} exists already")
        build.request = request
        build.begun_ns = time.time_ns()
        build.begun.set()
        return build

    def running(self) -> list[ClientBuild]:
        """Return the builds that users know of and that have not ended."""
        return [
            build
            for build in self._builds.values()
            if build.begun.is_set() and not build.has_ended and not build.request.Internal
        ]

    def __contains__(self, ref: str) -> bool:
        """Tell whether a client named such a build a short time ago."""
        return ref in self._builds

    async def find(self, ref: str) -> ClientBuild:
        """Return a build that has begun, or begins in a moment. Errors: NotFound."""
        build = self._entry(ref)
        with suppress(TimeoutError):
            async with asyncio.timeout(_BEGIN_TIMEOUT_S):
                await build.begun.wait()
        if not build.begun.is_set():
            self._builds.pop(ref, None)
            raise NotFound(f"no such build: {ref}")
        return build

    def end(self, build: ClientBuild) -> None:
        """Note that a build has been answered."""
        build.has_ended = True
        build.journal.close()
        build.files.clear()
        build.lent.close()
        build.connections = set(self._connections)
        if not build.connections:
            self._drop(build)

    def result(self, result_id: str) -> tuple[BuildResult, BuiltImage]:
        """Return a result of any of the builds. Errors: NotFound."""
        build = self._builds.get(result_id.rpartition("/")[0])
        if build is None or result_id not in build.results:
            raise NotFound(f"no such result: {result_id}")
        return build.results[result_id]

    def _entry(self, ref: str) -> ClientBuild:
        if ref not in self._builds:
            self._builds[ref] = ClientBuild(ref)
        return self._builds[ref]

    def _drop(self, build: ClientBuild) -> None:
        self._builds.pop(build.ref, None)
        for built in build.built:
            self._release(built)
