"""Runs commands side by side on a node that loses processes, and tells what was lost besides."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from tests.integration.node.node import Node, wait_until
from tests.streams import verdict
from tests.streams.client import End, docker
from tests.streams.command import Command, draw
from tests.streams.faults import Faults, processes_of

_ROUND = 100


class Soak:
    """Commands of one seed on one node; `failures` has a line for each that lost something."""

    def __init__(
        self, node: Node, seed: int, pace_s: float, tell: Callable[[str], None] = lambda _: None
    ) -> None:
        """pace_s: the mean time between two faults, 0 for none. tell: takes failures at once."""
        self._node = node
        self._seed = seed
        self._tell = tell
        self._mark = f"SKEP_SOAK={node.name}"
        self._faults = Faults(node, seed, pace_s)
        self._empty = node.leftovers()
        self.ends: Counter[str] = Counter()
        self.failures: list[str] = []

    @property
    def faults(self) -> Counter[str]:
        """Return how often each kind of process was killed."""
        return self._faults.happened

    async def run(self, numbers: range, until_s: float, workers: int) -> None:
        """Run the commands of these numbers, as far as there is time (`until_s` is monotonic)."""
        rest = iter(numbers)
        while time.monotonic() < until_s and (part := list(islice(rest, _ROUND))):
            async with self._faults.striking(), asyncio.TaskGroup() as group:
                shared = iter(part)
                for _ in range(workers):
                    group.create_task(self._work(shared, until_s))
            await self._check_leftovers()

    async def _work(self, numbers: Iterator[int], until_s: float) -> None:
        host = ""
        for number in numbers:
            if time.monotonic() > until_s:
                return
            command = draw(self._seed, number, may_be_late=number % 2 == 1)
            if number % 2:
                host = await self._host(host)
                lost = await self._exec(host, command)
            else:
                lost = await self._run(f"soak-{number}", command)
            if lost:
                self._fail(f"run {number}: {lost}; {command}")

    def _fail(self, what: str) -> None:
        line = f"seed {self._seed} {what}"
        self.failures.append(line)
        self._tell(line)

    async def _host(self, host: str) -> str:
        """Return a running container for execs: this one, unless its monitor was killed."""
        while not host or self._faults.lost_monitors[host]:
            await self._faults.up.wait()
            args = ("run", "-d", "-e", self._mark, "busybox", "sleep", "1000000")
            started = await docker(self._node, *args)
            # The identifier is printed for a container, too, whose start was not answered.
            host = started.stdout.decode().strip() if started.code == 0 else ""
        return host

    async def _exec(self, host: str, command: Command) -> str:
        await self._faults.up.wait()
        before = self._faults.seen_by(host)
        end = await self._client(command, "exec", "-i", host)
        after = self._faults.seen_by(host)
        return verdict.of_client(
            command, end, is_disturbed=before != after, is_killed=before[1] != after[1]
        )

    async def _run(self, name: str, command: Command) -> str:
        await self._faults.up.wait()
        daemons = self._faults.happened["daemon"]
        end = await self._client(command, "run", "-i", "--name", name, "-e", self._mark, "busybox")
        found = (await self._ask("ps", "-aq", "--no-trunc", "--filter", f"name=^/{name}$")).stdout
        ref = found.decode().strip()
        is_cut = bool(self._faults.lost_monitors[ref])
        disturbed = is_cut or daemons != self._faults.happened["daemon"]
        lost = verdict.of_client(command, end, is_disturbed=disturbed)
        if ref:
            lost = lost or await self._check_record(ref, command, end)
            await self._ask("rm", "-f", ref)
        elif end.code == command.code:
            lost = lost or "the container is gone"
        return lost

    async def _check_record(self, ref: str, command: Command, end: End) -> str:
        status = (await self._ask("inspect", "-f", "{{.State.Status}}", ref)).stdout.strip()
        if status == b"created" and end.code != command.code:
            return ""  # Its start was never answered.
        code = int((await self._ask("wait", ref)).stdout)
        log = await self._ask("logs", ref)
        is_cut = bool(self._faults.lost_monitors[ref])
        return verdict.of_record(command, end, code, log, is_cut=is_cut)

    async def _ask(self, *arguments: str) -> End:
        """Return the answer of a daemon that was not killed over the question."""
        while True:
            await self._faults.up.wait()
            before = self._faults.happened["daemon"]
            end = await docker(self._node, *arguments)
            if before == self._faults.happened["daemon"]:
                assert end.code == 0, f"docker {' '.join(arguments)}: {end}"
                return end

    async def _client(self, command: Command, *verb: str) -> End:
        words = (*verb, "sh", "-c", command.script)
        end = await docker(self._node, *words, data=command.input, lag_s=command.lag_s)
        self.ends["whole" if end.code == command.code else "told of a fault"] += 1
        return end

    async def _check_leftovers(self) -> None:
        """Remove all containers; nothing may be left of them."""

        def check() -> None:
            self._node.remove_containers()
            wait_until(
                lambda: self._node.leftovers() == self._empty, f"{self._node.leftovers()} to go"
            )
            wait_until(lambda: not self._processes(), f"the end of {self._processes()}")

        try:
            await asyncio.to_thread(check)
        except AssertionError as error:
            self._fail(f"left behind: {error}")

    def _processes(self) -> list[int]:
        """Return monitors, and processes of containers."""
        found = [pid for pid, words in processes_of(self._node) if b"manager" not in words]
        for entry in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if self._mark.encode() in entry.read_bytes().split(b"\0"):
                    found.append(int(entry.parent.name))
        return found
