"""Fill the nodes of a cluster at rest to the brim, which shows reservations that have leaked."""

from __future__ import annotations

import asyncio
from collections import Counter

from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.reservations import CPU, MEMORY, build_reserver, compute_free
from tests.sim.cluster.world import wait_until

_SURPLUS = {CPU: 10**6, MEMORY: 4 << 20}  # the smallest reservations
_TIMEOUT_S = 60
_START_S = 4  # a pull and a start


async def check_capacity(cluster: Cluster, oracle: Oracle) -> None:
    """Require that tasks can reserve all that is free of one resource, and no more."""
    resource = cluster.world.random.choice((CPU, MEMORY))
    before, names = {*cluster.list_running()}, []

    async def create(replicas: int, amount: int) -> None:
        names.append(f"filler{len(names)}")
        spec = build_reserver(names[-1], replicas, {resource: amount})
        await cluster.request("POST", "/services/create", spec)

    def list_free() -> list[int]:
        return [compute_free(machine)[resource] for machine in cluster.machines]

    # The largest come first, or smaller tasks could take their nodes.
    for amount, replicas in sorted(Counter(list_free()).items(), reverse=True):
        await create(replicas, amount)
        if not await wait_until(lambda amount=amount: amount not in list_free(), _TIMEOUT_S):
            details = f"tasks that reserve {amount} {resource} wait, beside {list_free()}"
            oracle.report(Rule.FITTING_TASK_RUNS, details)
    await create(1, _SURPLUS[resource])
    await asyncio.sleep(_START_S)
    for name in reversed(names):
        await cluster.request("DELETE", f"/services/{name}")
    if not await wait_until(lambda: {*cluster.list_running()} == before, _TIMEOUT_S):
        oracle.report(Rule.CONVERGES, f"{cluster.list_running()} run instead of {before}")
