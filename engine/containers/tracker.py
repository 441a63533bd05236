"""Container state that exists only in the daemon's memory: locks, waiters and background tasks."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Protocol

import structlog
from msgspec import Struct

from engine.containers.record import ContainerRecord
from engine.containers.task_restart import RestartChannel
from engine.logs.ports import LogConnection, LogCursor
from engine.runtime.ports.host import CounterFiles, StatsFiles, StatsTarget
from engine.runtime.ports.runtime import MonitoredProcess, MonitorStream
from skep.api.types.containers import ContainerInspectResponse, ContainerSummary
from skep.process.notifier import ValueNotifier

log = structlog.get_logger(__name__)

OpenStream = Callable[[], Awaitable[MonitorStream]]


# How long to keep the exit code and the log of a short-lived, auto-removed container.
#
# Docker SDKs call the logs, inspect and wait endpoints only after they have started a container.
# With `--rm`, a container that exits quickly is removed before these requests arrive, so its data
# is kept for a few seconds.

RETENTION_S = 10.0
_MAX_ENTRIES = 256


@dataclass(slots=True)
class RecentExit:
    """A recently auto-removed container. `log` holds the deleted log file open until it is read.

    `expects_inspect` is set after a client requests the log, because the client then inspects the
    container to learn the log's format. All other inspect requests get a 404, because clients poll
    that endpoint to detect the removal.
    """

    record: ContainerRecord
    response: ContainerInspectResponse
    log: LogCursor | None
    expects_inspect: bool


class RecentExits:
    """A cache of recently removed containers, keyed by full id, with a TTL of `RETENTION_S`."""

    def __init__(self) -> None:
        self._by_id: dict[str, tuple[RecentExit, asyncio.TimerHandle]] = {}

    def add(self, recent: RecentExit) -> None:
        """Add a container; the cache takes ownership of its open log."""
        container_id = recent.record.id
        if len(self._by_id) >= _MAX_ENTRIES:
            self._forget(next(iter(self._by_id)))
        timer = asyncio.get_running_loop().call_later(RETENTION_S, self._forget, container_id)
        self._by_id[container_id] = recent, timer

    def find(self, container_id: str) -> RecentExit | None:
        """Return a container by its full id, or None if it is unknown or has expired."""
        entry = self._by_id.get(container_id)
        return entry[0] if entry else None

    def clear(self) -> None:
        """Forget all containers, and close their logs."""
        for container_id in list(self._by_id):
            self._forget(container_id)

    def _forget(self, container_id: str) -> None:
        recent, timer = self._by_id.pop(container_id)
        timer.cancel()
        if recent.log is not None:
            recent.log.close()


class Attacher(Protocol):
    """A client that attaches before the start, to receive all output."""

    async def on_created(self, open_stream: OpenStream) -> None:
        """Open the stream after the process is created but before it starts, to miss no output.

        An error here does not prevent the start.
        """


class LogSender(Protocol):
    """A background task that sends a container's log to a log server."""

    def recheck(self) -> None:
        """Make the task read the log once more, in case the container has restarted."""

    async def finish(self) -> None:
        """Stop once the log is sent or the server is found to be unreachable."""


class JsonLogs(Protocol):
    """Maintains copies of the logs in Docker's `json-file` format; see `engine.docker_files`."""

    def get_path(self, record: ContainerRecord) -> str:
        """Return the path of a container's JSON log; "" for other log drivers."""

    def update(self, record: ContainerRecord) -> None:
        """Keep a container's JSON files in sync in the background, until the container exits."""

    async def catch_up(self, container_id: str) -> None:
        """Wait, up to a timeout, until the rotated CRI log files are copied."""

    async def remove(self, container_id: str) -> None:
        """Copy the remaining log lines of an exited container, then delete its JSON files."""


@dataclass(slots=True)
class TrackedContainer:
    """The in-memory state of one container.

    lock:              held during state changes.
    exited:            notified whenever the container exits, even if it is then restarted.
    removed:           notified after the removal.
    execs:             exec instances by id.
    monitored:         the running process and its monitor (conmon).
    attachers:         clients that attached before the start.
    teardown:          the cleanup after the last exit; the next start awaits it.
    restart_task:      the pending restart that the restart policy scheduled.
    health_task:       runs health checks while the container runs.
    probe_error:       why the node repeatedly fails to run the health check; "" if it can.
    log_sender:        forwards the log to the server of a remote log driver.
    log_connection:    the log plugin's stream, opened before the start and handed to `log_sender`.
    stop_requested:    the user stopped the container, so the restart policy does not apply.
    skip_auto_remove:  AutoRemove does not apply to this exit (`docker restart`).
    expects_inspect:   a client has requested the log and will inspect next; see `RecentExit`.
    has_pending_oom:   the container has run out of memory, and the event is not yet published.
    oom_killed_ns:     when the kernel last killed one of its processes; 0 if it is not known.
    failures:          consecutive runs with a nonzero exit code.
    restart_attempts:  consecutive restarts by the restart policy, for the back-off.
    readers:           clients that are still reading the process's output.
    launching:         a future that is pending while the process is being created and started.
    commit_started_s:  when `docker commit` paused the container; None outside a commit.
    restart_channel:   leads to the agent, while it watches the container of a running task.
    """

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    monitored: MonitoredProcess | None = None
    exited: ValueNotifier[int] = field(default_factory=ValueNotifier)
    removed: ValueNotifier[int] = field(default_factory=ValueNotifier)
    attachers: list[Attacher] = field(default_factory=list)
    execs: dict[str, Any] = field(default_factory=dict)
    teardown: asyncio.Task[None] | None = None
    restart_task: asyncio.Task[None] | None = None
    health_task: asyncio.Task[None] | None = None
    probe_error: str = ""
    log_sender: LogSender | None = None
    log_connection: LogConnection | None = None
    stop_requested: bool = False
    skip_auto_remove: bool = False
    expects_inspect: bool = False
    has_pending_oom: bool = False
    oom_killed_ns: int = 0
    failures: int = 0
    restart_attempts: int = 0
    readers: set[asyncio.Future[None]] = field(default_factory=set)
    launching: asyncio.Future[None] | None = None
    commit_started_s: float | None = None
    restart_channel: RestartChannel | None = None

    def cancel_restart_task(self) -> None:
        """Cancel the restart that the restart policy scheduled, if any."""
        if self.restart_task is not None:
            self.restart_task.cancel()
            self.restart_task = None

    @contextmanager
    def mark_launching(self) -> Iterator[None]:
        """Set `launching` to a future that completes when the `with` block exits."""
        self.launching = finished = asyncio.get_running_loop().create_future()
        try:
            yield
        finally:
            self.launching = None
            finished.set_result(None)

    @contextmanager
    def track_reader(self) -> Iterator[None]:
        """Register an attached client in `readers` until the `with` block exits."""
        finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.readers.add(finished)
        try:
            yield
        finally:
            self.readers.discard(finished)
            finished.set_result(None)


class CachedSummary(Struct, frozen=True):
    """A row of the container list, and the record that it was built from."""

    record: ContainerRecord
    row: ContainerSummary


class StatsCollector:
    """Batches concurrent stats requests, so that each container's counters are read once."""

    def __init__(self) -> None:
        self._pending: dict[str, StatsTarget] = {}
        self._batch: asyncio.Task[dict[str, CounterFiles]] | None = None

    async def read(self, files: StatsFiles, container_id: str, pid: int) -> CounterFiles | None:
        """Return a container's counters, or None if it has exited."""
        self._pending[container_id] = StatsTarget(container_id, pid)
        if self._batch is None:
            self._batch = asyncio.ensure_future(self._read_batch(files))
        counters = await asyncio.shield(self._batch)
        return counters.get(container_id)

    async def _read_batch(self, files: StatsFiles) -> dict[str, CounterFiles]:
        # Yield to the event loop, so that other pending requests can join this batch.
        await asyncio.sleep(0)
        targets, self._pending, self._batch = list(self._pending.values()), {}, None
        return await files.read(targets)


class ContainerTracker:
    """The in-memory state of all containers by id, and their background tasks."""

    def __init__(self) -> None:
        self._by_id: dict[str, TrackedContainer] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self.summaries: dict[str, CachedSummary] = {}
        self.stats_collector = StatsCollector()
        self.recent_exits = RecentExits()
        self.json_logs: JsonLogs | None = None
        self.is_closing = False

    def get_or_create(self, container_id: str) -> TrackedContainer:
        """Return a container's in-memory state, creating it at first use."""
        tracked = self._by_id.get(container_id)
        if tracked is None:
            tracked = self._by_id[container_id] = TrackedContainer()
        return tracked

    def forget(self, container_id: str) -> None:
        """Drop the in-memory state of a removed container."""
        self._by_id.pop(container_id, None)
        self.summaries.pop(container_id, None)

    def find_exec(self, exec_id: str) -> Any:
        """Return the `ExecInstance` with this id, or None."""
        for tracked in self._by_id.values():
            if exec_id in tracked.execs:
                return tracked.execs[exec_id]
        return None

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> asyncio.Task[None]:
        """Run `work` in a background task, which is cancelled at shutdown. Failures are logged."""
        task = asyncio.get_running_loop().create_task(_log_failure(work, name), name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(lambda _: work.close())  # a task may be cancelled before it starts
        return task

    async def drain(self, prefix: str, timeout_s: float) -> None:
        """Wait for the background tasks whose name starts with `prefix`, up to a timeout."""
        tasks = [task for task in self._tasks if task.get_name().startswith(prefix)]
        if tasks:
            await asyncio.wait(tasks, timeout=timeout_s)

    async def cancel_all(self) -> None:
        """Cancel all tasks and wait for them to finish."""
        self.is_closing = True
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        self.recent_exits.clear()


async def _log_failure(work: Coroutine[Any, Any, None], name: str) -> None:
    try:
        await work
    except Exception:  # noqa: BLE001, RUF100  (one container's failure must not affect others)
        log.exception("container.task_failed", task=name)
