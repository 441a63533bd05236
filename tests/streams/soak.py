"""Run commands concurrently on a node whose processes are killed, and report lost data."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from tests.integration.node.node import Node
from tests.streams import verdict
from tests.streams.client import ClientResult, docker
from tests.streams.command import Command, random_command
from tests.streams.faults import Faults, processes_of
from tests.support.waiting import wait_until

_BATCH_SIZE = 100


class Soak:
    """Runs one seed's commands on one node; `failures` has a line for each loss."""

    def __init__(
        self,
        node: Node,
        seed: int,
        pace_s: float,
        on_failure: Callable[[str], None] = lambda _: None,
    ) -> None:
        """Prepare the run.

        pace_s:      the mean time between two faults, 0 for none.
        on_failure:  called immediately with each failure.
        """
        self._node = node
        self._seed = seed
        self._on_failure = on_failure
        self._marker = f"SKEP_SOAK={node.name}"
        self._faults = Faults(node, seed, pace_s)
        self._baseline = node.leftovers()
        self.ends: Counter[str] = Counter()
        self.failures: list[str] = []

    @property
    def faults(self) -> Counter[str]:
        """Return how often each kind of process was killed."""
        return self._faults.counts

    async def run(self, numbers: range, until_s: float, workers: int) -> None:
        """Run the commands with these numbers, until the monotonic time `until_s`."""
        remaining = iter(numbers)
        while time.monotonic() < until_s and (batch := list(islice(remaining, _BATCH_SIZE))):
            async with self._faults.injecting(), asyncio.TaskGroup() as group:
                shared = iter(batch)
                for _ in range(workers):
                    group.create_task(self._work(shared, until_s))
            await self._check_leftovers()

    async def _work(self, numbers: Iterator[int], until_s: float) -> None:
        container_id = ""
        for number in numbers:
            if time.monotonic() > until_s:
                return
            command = random_command(self._seed, number, may_be_late=number % 2 == 1)
            if number % 2:
                container_id = await self._ensure_exec_container(container_id)
                failure = await self._exec(container_id, command)
            else:
                failure = await self._run(f"soak-{number}", command)
            if failure:
                self._fail(f"run {number}: {failure}; {command}")

    def _fail(self, message: str) -> None:
        line = f"seed {self._seed} {message}"
        self.failures.append(line)
        self._on_failure(line)

    async def _ensure_exec_container(self, container_id: str) -> str:
        """Return the container for execs, or a new one if its monitor was killed."""
        while not container_id or self._faults.lost_monitors[container_id]:
            await self._faults.up.wait()
            args = ("run", "-d", "-e", self._marker, "busybox", "sleep", "1000000")
            started = await docker(self._node, *args)
            # The CLI prints the ID even if the start was not acknowledged.
            container_id = started.stdout.decode().strip() if started.code == 0 else ""
        return container_id

    async def _exec(self, container_id: str, command: Command) -> str:
        await self._faults.up.wait()
        before = self._faults.kill_counts(container_id)
        result = await self._run_client(command, "exec", "-i", container_id)
        after = self._faults.kill_counts(container_id)
        return verdict.check_client(
            command, result, is_disturbed=before != after, is_killed=before[1] != after[1]
        )

    async def _run(self, name: str, command: Command) -> str:
        await self._faults.up.wait()
        daemon_kills = self._faults.counts["daemon"]
        result = await self._run_client(
            command, "run", "-i", "--name", name, "-e", self._marker, "busybox"
        )
        output = (
            await self._query("ps", "-aq", "--no-trunc", "--filter", f"name=^/{name}$")
        ).stdout
        ref = output.decode().strip()
        is_monitor_killed = bool(self._faults.lost_monitors[ref])
        disturbed = is_monitor_killed or daemon_kills != self._faults.counts["daemon"]
        failure = verdict.check_client(command, result, is_disturbed=disturbed)
        if ref:
            failure = failure or await self._check_container(ref, command, result)
            await self._query("rm", "-f", ref)
        elif result.code == command.code:
            failure = failure or "the container is gone"
        return failure

    async def _check_container(self, ref: str, command: Command, result: ClientResult) -> str:
        status = (await self._query("inspect", "-f", "{{.State.Status}}", ref)).stdout.strip()
        if status == b"created" and result.code != command.code:
            return ""  # The start was never acknowledged.
        code = int((await self._query("wait", ref)).stdout)
        log = await self._query("logs", ref)
        is_monitor_killed = bool(self._faults.lost_monitors[ref])
        return verdict.check_container(
            command, result, code, log, is_monitor_killed=is_monitor_killed
        )

    async def _query(self, *arguments: str) -> ClientResult:
        """Run a docker command, and repeat it if the daemon was killed meanwhile."""
        while True:
            await self._faults.up.wait()
            before = self._faults.counts["daemon"]
            result = await docker(self._node, *arguments)
            if before == self._faults.counts["daemon"]:
                assert result.code == 0, f"docker {' '.join(arguments)}: {result}"
                return result

    async def _run_client(self, command: Command, *docker_args: str) -> ClientResult:
        args = (*docker_args, "sh", "-c", command.script)
        result = await docker(self._node, *args, data=command.input, lag_s=command.lag_s)
        self.ends["complete" if result.code == command.code else "interrupted"] += 1
        return result

    async def _check_leftovers(self) -> None:
        """Remove all containers, and check that nothing of them remains."""

        def check() -> None:
            self._node.remove_containers()
            wait_until(
                lambda: self._node.leftovers() == self._baseline, f"{self._node.leftovers()} to go"
            )
            wait_until(lambda: not self._processes(), f"the end of {self._processes()}")

        try:
            await asyncio.to_thread(check)
        except AssertionError as error:
            self._fail(f"left behind: {error}")

    def _processes(self) -> list[int]:
        """Return monitors, and processes of containers."""
        pids = [pid for pid, args in processes_of(self._node) if b"manager" not in args]
        for entry in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                if self._marker.encode() in entry.read_bytes().split(b"\0"):
                    pids.append(int(entry.parent.name))
        return pids
