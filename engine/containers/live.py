"""State of containers that exists only in the daemon's memory."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol

import structlog

from api.types.containers import ContainerSummary
from engine.containers.readings import StatsCollector
from engine.containers.recent_exits import RecentExits
from engine.containers.record import ContainerRecord
from engine.ports.runtime import MonitoredProcess, MonitorStream
from process.notifier import ValueNotifier

log = structlog.get_logger(__name__)

OpenStream = Callable[[], Awaitable[MonitorStream]]


class Attacher(Protocol):
    """A client that wants a container's output from the first byte on."""

    async def connected(self, open_stream: OpenStream) -> None:
        """Open the stream; called between create and start, so that no output is missed.

        An error here does not prevent the start.
        """


class LogSender(Protocol):
    """Work that sends a container's log to a server."""

    def look_again(self) -> None:
        """Read once more before the end: the container may have been started meanwhile."""

    async def finish(self) -> None:
        """Return when all is sent, or the server is found dead; then give up."""


@dataclass(slots=True)
class LiveContainer:
    """The handles of one container.

    `lock` is held during changes of state. `exited` fires at every exit, also before a restart by
    policy; `removed` fires after the removal. `teardown` is the running clean-up after the last
    exit: the next start awaits it. `stop_requested`: the user stopped the container, so the restart
    policy does not apply; `keep`: AutoRemove does not apply to this exit (restart). `retry` is the
    pending start of a restart policy; `failures` and `attempts` count its consecutive failures and
    starts. `health` probes the container while it runs. `delivery` sends the log, if the driver has
    a server, while there is something to send. `execs` are exec instances by id. `readers` are the
    clients that still read the process's output. `launching` is pending from the creation of the
    process until the record shows the outcome.
    """

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    monitored: MonitoredProcess | None = None
    exited: ValueNotifier[int] = field(default_factory=ValueNotifier)
    removed: ValueNotifier[int] = field(default_factory=ValueNotifier)
    attachers: list[Attacher] = field(default_factory=list)
    execs: dict[str, Any] = field(default_factory=dict)
    teardown: asyncio.Task[None] | None = None
    retry: asyncio.Task[None] | None = None
    health: asyncio.Task[None] | None = None
    delivery: LogSender | None = None
    stop_requested: bool = False
    keep: bool = False
    expects_inspect: bool = False  # see `RecentExit`
    failures: int = 0
    attempts: int = 0
    readers: set[asyncio.Future[None]] = field(default_factory=set)
    launching: asyncio.Future[None] | None = None

    @contextmanager
    def mark_launching(self) -> Iterator[None]:
        """Keep `launching` pending during the block."""
        self.launching = end = asyncio.get_running_loop().create_future()
        try:
            yield
        finally:
            self.launching = None
            end.set_result(None)

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Count a client among the readers during the block."""
        end: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.readers.add(end)
        try:
            yield
        finally:
            self.readers.discard(end)
            end.set_result(None)


@dataclass(frozen=True, slots=True)
class CachedSummary:
    """A row of the listing, and the record that it was made from."""

    record: ContainerRecord
    row: ContainerSummary


class LiveContainers:
    """Handles by container id, and background tasks of containers."""

    def __init__(self) -> None:
        self._by_id: dict[str, LiveContainer] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self.summaries: dict[str, CachedSummary] = {}
        self.readings = StatsCollector()
        self.recent_exits = RecentExits()
        self.is_closing = False

    def of(self, container_id: str) -> LiveContainer:
        """Return the handles of a container, created at first use."""
        live = self._by_id.get(container_id)
        if live is None:
            live = self._by_id[container_id] = LiveContainer()
        return live

    def forget(self, container_id: str) -> None:
        """Drop the handles of a removed container."""
        self._by_id.pop(container_id, None)
        self.summaries.pop(container_id, None)

    def find_exec(self, exec_id: str) -> tuple[str, Any] | None:
        """Return (container id, instance) of an exec, None if there is none."""
        for container_id, live in self._by_id.items():
            if exec_id in live.execs:
                return container_id, live.execs[exec_id]
        return None

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run work in the background; log a failure; cancel it when the daemon stops."""
        task = asyncio.get_running_loop().create_task(_logged(work, name), name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def drain(self, prefix: str, timeout_s: float) -> None:
        """Wait for the tasks whose name has this prefix, up to a time limit."""
        tasks = [task for task in self._tasks if task.get_name().startswith(prefix)]
        if tasks:
            await asyncio.wait(tasks, timeout=timeout_s)

    async def cancel_all(self) -> None:
        """Cancel all tasks and wait for their end."""
        self.is_closing = True
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self.recent_exits.clear()


async def _logged(work: Coroutine[Any, Any, None], name: str) -> None:
    try:
        await work
    except asyncio.CancelledError:
        raise
    except Exception:  # noqa: BLE001, RUF100  (the supervisor: one container's trouble stays its own)
        log.exception("container.task_failed", task=name)
