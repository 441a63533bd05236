"""Monitors and their processes, in memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path

from engine.runtime.ports.runtime import (
    CreateContainer,
    ExecSpec,
    MonitoredProcess,
    MonitorExit,
    MonitorSpec,
    MonitorStream,
)
from skep.api.errors import SkepError
from tests.fakes.monitor_stream import FakeMonitorStream


class FakeMonitor:
    """Implements `Monitor`; `exit` makes a process exit, and `failure` makes starts fail."""

    def __init__(self) -> None:
        self.failure: SkepError | None = None
        self.execs: list[ExecSpec] = []
        self.streams: dict[Path, list[FakeMonitorStream]] = {}
        self.sizes: list[tuple[Path, int, int]] = []
        self.running: dict[Path, asyncio.Future[MonitorExit]] = {}
        self._pid = 1000
        self._exec_started = asyncio.Event()

    def exit(self, directory: Path, exit_code: int | None = 0, finished_ns: int = 0) -> None:
        """Make a process exit: end its streams, then wake its waiters."""
        for stream in self.streams.get(directory, []):
            stream.end()
        self.running[directory].set_result(
            MonitorExit(exit_code, oom_killed=False, finished_ns=finished_ns)
        )

    @asynccontextmanager
    async def spawn(self, spec: MonitorSpec) -> AsyncIterator[CreateContainer]:
        """Yield the function that creates a container's process."""
        yield partial(self._create, spec)

    async def _create(self, spec: MonitorSpec) -> MonitoredProcess:
        return self._start(spec.bundle)

    async def exec(self, spec: ExecSpec) -> tuple[MonitoredProcess, MonitorStream | None]:
        """Run a process in a container."""
        self.execs.append(spec)
        if self.failure is not None:
            raise self.failure
        monitored = self._start(spec.directory)
        stream = await self.attach(spec.directory)
        self._exec_started.set()
        return monitored, stream

    async def until_exec(self) -> Path:
        """Return the directory of the first exec, once it runs."""
        async with asyncio.timeout(5):
            await self._exec_started.wait()
        return self.execs[0].directory

    async def attach(self, directory: Path) -> MonitorStream:
        """Connect to a process."""
        stream = FakeMonitorStream()
        self.streams.setdefault(directory, []).append(stream)
        return stream

    def resize(self, directory: Path, height: int, width: int) -> None:
        """Record the size."""
        self.sizes.append((directory, height, width))

    def reopen_log(self, directory: Path) -> None:
        """Do nothing: there is no log."""

    def has_unread_commands(self, directory: Path) -> bool:
        """Return False: commands are never queued."""
        return False

    def adopt(self, directory: Path) -> MonitoredProcess | None:
        """Return None: there was no earlier daemon."""

    async def wait(self, monitored: MonitoredProcess) -> MonitorExit:
        """Wait until the test calls `exit`."""
        return await asyncio.shield(self.running[monitored.directory])

    def watch_oom(
        self, monitored: MonitoredProcess, on_oom: Callable[[], None]
    ) -> AbstractContextManager[bool]:
        """Never call `on_oom`: memory does not run out."""
        return nullcontext(enter_result=False)

    def last_exit(self, directory: Path) -> MonitorExit | None:
        """Return the exit status of a process that has exited."""
        process = self.running.get(directory)
        return process.result() if process and process.done() and not process.cancelled() else None

    def _start(self, directory: Path) -> MonitoredProcess:
        if self.failure is not None:
            raise self.failure
        self._pid += 1
        self.running[directory] = asyncio.get_running_loop().create_future()
        return MonitoredProcess(directory, self._pid, 1, self._pid)
