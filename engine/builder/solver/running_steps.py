"""Steps that run now: equal ones run once, for all builds that want their result."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from engine.builder.cache.record import StepRecord
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.executor.runc import Output

_SHOWN_BYTES = 2 << 20
_LEAST_SLOTS = 4


@dataclass(slots=True)
class _Running:
    """A step at work; `outcome` stays None where it was given up."""

    ended: asyncio.Event = field(default_factory=asyncio.Event)
    outcome: StepRecord | StepFailed | None = None
    readers: list[Output] = field(default_factory=list)
    printed: list[tuple[int, bytes]] = field(default_factory=list)
    size: int = 0

    def tell(self, stream: int, content: bytes) -> None:
        """Hand output to all who wait, and keep it for those who come later."""
        if self.size < _SHOWN_BYTES:
            self.size += len(content)
            self.printed.append((stream, content))
        for reader in self.readers:
            reader(stream, content)


class RunningSteps:
    """By cache key. `slots` bounds how many commands run at a time, in all builds."""

    def __init__(self, cpus: int) -> None:
        self._running: dict[str, _Running] = {}
        self.slots = asyncio.Semaphore(max(_LEAST_SLOTS, 2 * cpus))
        self._builds: dict[asyncio.Event, asyncio.Task[Any]] = {}

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Have `close` cancel the task, and wait for the end of the block."""
        task = asyncio.current_task()
        assert task is not None
        ended = asyncio.Event()
        self._builds[ended] = task
        try:
            yield
        finally:
            del self._builds[ended]
            ended.set()

    async def close(self) -> None:
        """Cancel all builds, and return when they have cleaned up."""
        builds = dict(self._builds)
        for task in builds.values():
            task.cancel()
        for ended in builds:
            await ended.wait()

    async def share(
        self, key: str, work: Callable[[Output], Awaitable[StepRecord]], output: Output
    ) -> StepRecord:
        """Return what a step makes, by this caller's work or that of another who came first.

        A build that ends early gives its steps up; then the next one that waits does the work.
        Errors:  StepFailed, to all who wait; others to the worker alone.
        """
        while (running := self._running.get(key)) is not None:
            for stream, content in running.printed:
                output(stream, content)
            running.readers.append(output)
            try:
                await running.ended.wait()
            finally:
                running.readers.remove(output)
            if isinstance(running.outcome, StepFailed):
                raise running.outcome
            if running.outcome is not None:
                return running.outcome
        running = self._running[key] = _Running(readers=[output])
        try:
            made = running.outcome = await work(running.tell)
        except StepFailed as error:
            running.outcome = error
            raise
        finally:
            del self._running[key]
            running.ended.set()
        return made
