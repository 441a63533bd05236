"""Inject random faults: python -m tests.consensus.soak --seed 7 --seconds 300.

Three members on separate hosts run under load. They are killed, frozen, partitioned in one or both
directions, and told to take snapshots and to transfer leadership. The history must be linearizable,
and all members must agree at the end. The seed chooses faults and delays; process scheduling adds
randomness, so a run is not repeatable.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path

from tests.consensus.cluster import ProcessCluster, RequestFailed, running_cluster
from tests.consensus.faults import kill_all_members, transfer_leadership, under_load
from tests.consensus.workload import Workload
from tests.integration.cluster.lan import Lan

_MAX_FAULT_S = 3.0


class FaultInjector:
    """Injects faults chosen by a seed."""

    def __init__(self, seed: int, lan: Lan, cluster: ProcessCluster, workload: Workload) -> None:
        self._rng = random.Random(seed)
        self._lan = lan
        self._cluster = cluster
        self._workload = workload
        self.counts: Counter[str] = Counter()

    async def inject(self) -> None:
        """Inject and undo one fault; half of the time, also wait for the cluster to recover."""
        faults: list[Callable[[], Awaitable[None]]] = [
            self.partition, self.partition, self.kill, self.kill, self.freeze, self.snapshot,
            self.kill_all, self.transfer,
        ]  # fmt: skip
        fault = self._rng.choice(faults)
        self.counts[fault.__name__] += 1
        await fault()
        if self._rng.random() < 0.5:
            await self._cluster.wait_until_formed()

    async def partition(self) -> None:
        leader = self._cluster.nodes.index(await self._cluster.leader())
        victim = self._rng.choice([leader, self._rng.randrange(3)])
        others = [index for index in range(3) if index != victim]
        match self._rng.randrange(3):
            case 0:
                self._lan.partition(victim)
            case 1:
                self._lan.cut(victim, to=others)
            case _:
                self._lan.cut(*others, to=[victim])
        await self._pause()
        self._lan.heal()
        await self._cluster.wait_until_formed()

    async def kill(self) -> None:
        node = self._rng.choice(self._cluster.nodes)
        node.kill()
        await self._pause()
        node.start()

    async def freeze(self) -> None:
        node = self._rng.choice(self._cluster.nodes)
        node.signal(signal.SIGSTOP)
        await self._pause()
        node.signal(signal.SIGCONT)

    async def snapshot(self) -> None:
        for node in self._cluster.nodes:
            with suppress(OSError, RequestFailed):
                await node.request("snapshot")

    async def kill_all(self) -> None:
        await kill_all_members(self._cluster, self._workload)

    async def transfer(self) -> None:
        await transfer_leadership(self._cluster, self._workload)

    async def _pause(self) -> None:
        await asyncio.sleep(self._rng.uniform(0, _MAX_FAULT_S))


async def soak(directory: Path, seed: int, seconds: float) -> str:
    """Inject faults for `seconds`; return a summary."""
    lan = Lan(f"soak{os.getpid()}", 3)
    lan.build()
    try:
        async with (
            running_cluster(directory, 3, lan, snapshot_entries=40, trailing_entries=10) as cluster,
            under_load(cluster, seed=seed) as workload,
        ):
            injector = FaultInjector(seed, lan, cluster, workload)
            end_s = time.monotonic() + seconds
            while time.monotonic() < end_s:
                await injector.inject()
            await cluster.wait_until_formed()
        return f"{len(workload.history)} operations, {dict(injector.counts)}"
    finally:
        lan.destroy()


def main() -> None:
    """Read the options, and run."""
    parser = argparse.ArgumentParser(prog="soak", description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--seconds", type=float, default=120)
    options = parser.parse_args()
    sys.stdout.write(f"seed {options.seed}\n")
    with tempfile.TemporaryDirectory(prefix="skep-soak-") as directory:
        summary = asyncio.run(soak(Path(directory), options.seed, options.seconds))
    sys.stdout.write(f"linearizable: {summary}\n")


if __name__ == "__main__":
    main()
