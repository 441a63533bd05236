"""kill -9 at random moments: of the daemon, of its manager, of monitors of containers and execs."""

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

from engine.adapters.runtime.pidfd import start_time
from tests.integration.node.node import Node

_LONGEST_DOWN_S = 1.0


class Faults:
    """Kills processes of one node alone; `up` is set while its daemon answers."""

    def __init__(self, node: Node, seed: int, pace_s: float) -> None:
        """pace_s: the mean time between two faults, 0 for none."""
        self._node = node
        self._chance = random.Random(seed)
        self._pace_s = pace_s
        self.up = asyncio.Event()
        self.up.set()
        self.happened: Counter[str] = Counter()
        self.lost_monitors: Counter[str] = Counter()

    @asynccontextmanager
    async def striking(self) -> AsyncIterator[None]:
        """Kill now and then while the block runs; the daemon runs afterwards."""
        over = asyncio.Event()
        task = asyncio.create_task(self._strike(over))
        try:
            yield
        finally:
            over.set()
            await task

    async def _strike(self, over: asyncio.Event) -> None:
        while self._pace_s:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._chance.expovariate(1 / self._pace_s)):
                    await over.wait()
            if over.is_set():
                return
            match self._chance.choice(["daemon", "manager", "monitor", "monitor"]):
                case "daemon":
                    await self._kill_daemon()
                case "manager":
                    self._kill_manager()
                case "monitor":
                    self._kill_monitor()

    def seen_by(self, container_id: str) -> tuple[int, int]:
        """Return what differs after a fault that a client of this container may notice."""
        return self.happened["daemon"], self.lost_monitors[container_id]

    async def _kill_daemon(self) -> None:
        self.happened["daemon"] += 1
        self.up.clear()
        self._node.kill()
        await asyncio.sleep(self._chance.uniform(0, _LONGEST_DOWN_S))
        await asyncio.to_thread(self._node.start)
        self.up.set()

    def _kill_manager(self) -> None:
        for pid, words in processes_of(self._node):
            if b"manager" in words:
                os.kill(pid, signal.SIGKILL)
                self.happened["manager"] += 1

    def _kill_monitor(self) -> None:
        containers = self._node.root / "exec" / "containers"
        found = sorted(
            [*containers.glob("*/monitor.json"), *containers.glob("*/exec/*/monitor.json")]
        )
        if not found:
            return
        chosen = self._chance.choice(found)
        with suppress(OSError, msgspec.DecodeError):
            identity = msgspec.json.decode(chosen.read_bytes())
            if start_time(identity["monitor_pid"]) == identity["monitor_start"]:
                self.lost_monitors[chosen.relative_to(containers).parts[0]] += 1
                self.happened["monitor"] += 1
                os.kill(identity["monitor_pid"], signal.SIGKILL)


def processes_of(node: Node) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the processes whose command line names the node's directory, its daemon left out."""
    for entry in Path("/proc").iterdir():
        if not entry.name.isdecimal():
            continue
        with suppress(OSError):
            words = (entry / "cmdline").read_bytes().split(b"\0")
            if any(str(node.root).encode() in word for word in words) and b"agent" not in words:
                yield int(entry.name), words
