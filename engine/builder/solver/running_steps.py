"""Deduplicate running steps: identical steps run once, for all builds that need them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from engine.builder.cache.record import StepRecord
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.executor.runc import OutputHandler

_MAX_BACKLOG_BYTES = 2 << 20
_MIN_CONCURRENCY = 4


@dataclass(slots=True)
class _RunningStep:
    """A running step, and the builds that wait for it.

    `outcome` stays None if the step was cancelled, or failed with an error that is specific to the
    build that ran it. `backlog` holds the output so far, as (stream number, bytes).
    """

    finished: asyncio.Event = field(default_factory=asyncio.Event)
    outcome: StepRecord | StepFailed | None = None
    subscribers: list[OutputHandler] = field(default_factory=list)
    backlog: list[tuple[int, bytes]] = field(default_factory=list)
    backlog_bytes: int = 0

    def broadcast(self, stream: int, content: bytes) -> None:
        """Send output to all waiting builds, and buffer it for builds that join later."""
        if self.backlog_bytes < _MAX_BACKLOG_BYTES:
            self.backlog_bytes += len(content)
            self.backlog.append((stream, content))
        for subscriber in self.subscribers:
            subscriber(stream, content)


class RunningSteps:
    """Tracks the running builds and their running steps, which are indexed by cache key.

    `semaphore` limits how many steps run concurrently, across all builds.
    """

    def __init__(self, cpus: int) -> None:
        self._running: dict[str, _RunningStep] = {}
        self.semaphore = asyncio.Semaphore(max(_MIN_CONCURRENCY, 2 * cpus))
        self._builds: dict[asyncio.Event, asyncio.Task[Any]] = {}

    @contextmanager
    def track_build(self) -> Iterator[None]:
        """Register the current task as a build, so that `close` can cancel and await it."""
        task = asyncio.current_task()
        assert task is not None
        finished = asyncio.Event()
        self._builds[finished] = task
        try:
            yield
        finally:
            del self._builds[finished]
            finished.set()

    async def close(self) -> None:
        """Cancel all builds, and wait until they have cleaned up."""
        builds = dict(self._builds)
        for task in builds.values():
            task.cancel()
        for finished in builds:
            await finished.wait()

    async def run_once(
        self,
        key: str,
        work: Callable[[OutputHandler], Awaitable[StepRecord]],
        output: OutputHandler,
    ) -> StepRecord:
        """Run `work`, or wait for the result of a running step with the same key.

        If the build that runs the step is cancelled, the next waiting build takes over.

        Errors:  StepFailed is raised in every waiting build. Any other error is raised only in the
                 build that ran `work`.
        """
        while (running := self._running.get(key)) is not None:
            for stream, content in running.backlog:
                output(stream, content)
            running.subscribers.append(output)
            try:
                await running.finished.wait()
            finally:
                running.subscribers.remove(output)
            if isinstance(running.outcome, StepFailed):
                raise running.outcome
            if running.outcome is not None:
                return running.outcome
        running = self._running[key] = _RunningStep(subscribers=[output])
        try:
            record = running.outcome = await work(running.broadcast)
        except StepFailed as error:
            running.outcome = error
            raise
        finally:
            del self._running[key]
            running.finished.set()
        return record
