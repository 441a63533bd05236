"""Kill the daemon, its manager, and the monitors of containers and execs at random times."""

from __future__ import annotations

import asyncio
import os
import random
import signal
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import msgspec

from engine.runtime.adapters.pidfd import start_time
from tests.integration.node.node import Node

_MAX_DOWNTIME_S = 1.0


class Faults:
    """Kills processes of one node; `up` is set while its daemon is running."""

    def __init__(self, node: Node, seed: int, pace_s: float) -> None:
        """pace_s: the mean time between two faults, 0 for none."""
        self._node = node
        self._rng = random.Random(seed)
        self._pace_s = pace_s
        self.up = asyncio.Event()
        self.up.set()
        self.counts: Counter[str] = Counter()
        self.lost_monitors: Counter[str] = Counter()

    @asynccontextmanager
    async def injecting(self) -> AsyncIterator[None]:
        """Kill processes at random during the block; the daemon is running afterwards."""
        stop = asyncio.Event()
        task = asyncio.create_task(self._inject(stop))
        try:
            yield
        finally:
            stop.set()
            await task

    async def _inject(self, stop: asyncio.Event) -> None:
        while self._pace_s:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._rng.expovariate(1 / self._pace_s)):
                    await stop.wait()
            if stop.is_set():
                return
            match self._rng.choice(["daemon", "manager", "monitor", "monitor"]):
                case "daemon":
                    await self._kill_daemon()
                case "manager":
                    self._kill_manager()
                case "monitor":
                    self._kill_monitor()

    def kill_counts(self, container_id: str) -> tuple[int, int]:
        """Return how often the daemon and this container's monitors were killed."""
        return self.counts["daemon"], self.lost_monitors[container_id]

    async def _kill_daemon(self) -> None:
        self.counts["daemon"] += 1
        self.up.clear()
        self._node.kill()
        await asyncio.sleep(self._rng.uniform(0, _MAX_DOWNTIME_S))
        await asyncio.to_thread(self._node.start)
        self.up.set()

    def _kill_manager(self) -> None:
        for pid, args in processes_of(self._node):
            if b"manager" in args:
                os.kill(pid, signal.SIGKILL)
                self.counts["manager"] += 1

    def _kill_monitor(self) -> None:
        containers = self._node.root / "exec" / "containers"
        monitor_files = sorted(
            [*containers.glob("*/monitor.json"), *containers.glob("*/exec/*/monitor.json")]
        )
        if not monitor_files:
            return
        monitor_file = self._rng.choice(monitor_files)
        with suppress(OSError, msgspec.DecodeError):
            identity = msgspec.json.decode(monitor_file.read_bytes())
            if start_time(identity["monitor_pid"]) == identity["monitor_start"]:
                self.lost_monitors[monitor_file.relative_to(containers).parts[0]] += 1
                self.counts["monitor"] += 1
                os.kill(identity["monitor_pid"], signal.SIGKILL)


def processes_of(node: Node) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the processes whose command line has the node's directory, except the daemon."""
    for entry in Path("/proc").iterdir():
        if not entry.name.isdecimal():
            continue
        with suppress(OSError):
            args = (entry / "cmdline").read_bytes().split(b"\0")
            if any(str(node.root).encode() in word for word in args) and b"agent" not in args:
                yield int(entry.name), args
