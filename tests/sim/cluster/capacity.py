"""Fill the nodes of a cluster at rest to the brim, which shows reservations that have leaked."""

from __future__ import annotations

import asyncio
from collections import Counter

from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.reservations import CPU, MEMORY, build_reserver, compute_free
from tests.sim.cluster.world import wait_until

_SURPLUSES = ({CPU: 10**6}, {MEMORY: 4 << 20})  # the smallest reservations
_TIMEOUT_S = 60
_START_S = 4  # a pull and a start


async def check_capacity(cluster: Cluster, oracle: Oracle) -> None:
    """Require that tasks can reserve all CPU and memory that is free, and no more."""
    before, names = {*cluster.list_running()}, []

    async def create(replicas: int, reservation: dict[str, int]) -> None:
        names.append(f"filler{len(names)}")
        spec = build_reserver(names[-1], replicas, reservation)
        await cluster.request("POST", "/services/create", spec)

    def list_free() -> list[tuple[int, int]]:
        return [(free[CPU], free[MEMORY]) for free in map(compute_free, cluster.machines)]

    # The largest come first, or smaller tasks could take their nodes.
    for free, replicas in sorted(Counter(list_free()).items(), reverse=True):
        await create(replicas, {CPU: free[0], MEMORY: free[1]})
        if not await wait_until(lambda free=free: free not in list_free(), _TIMEOUT_S):
            details = f"tasks that reserve {free} wait, although {list_free()} are free"
            oracle.report(Rule.FITTING_TASK_RUNS, details)
    await create(1, cluster.world.random.choice(_SURPLUSES))
    await asyncio.sleep(_START_S)
    for name in reversed(names):
        await cluster.request("DELETE", f"/services/{name}")
    if not await wait_until(lambda: {*cluster.list_running()} == before, _TIMEOUT_S):
        oracle.report(Rule.CONVERGES, f"{cluster.list_running()} run instead of {before}")
