"""The faults "off for months": the whole cluster, or one machine while the others run.

Months pass without events: the true time skips them.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agent.swarm.join import join
from skep.api.errors import SkepError
from skep.api.remedies import NodeFault
from skep.api.types.swarm import SwarmJoinRequest
from skep.process.times import DAY_NS
from tests.sim.cluster.cluster import ApiError, Cluster, run_in
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.world import wait_until

_DAYS_OFF = (50, 100, 400)
# A certificate is renewed at least 18 days before it expires, and a node checks that every 5 s.
_STRIDE_DAYS, _STRIDE_S = 17, 7.0
_RETURN_S = 300.0


async def switch_off_cluster(
    cluster: Cluster, _machine: Machine | None, duration_s: float, days: int = 0
) -> None:
    """Switch all machines off for months. They return one by one, and renew their certificates."""
    random = cluster.world.random
    machines = [machine for machine in cluster.machines if machine.has_power]
    for machine in machines:
        machine.power_off()
    await asyncio.sleep(duration_s)
    days = days or random.choice(_DAYS_OFF)
    cluster.world.trace.add("fault", "skips time", f"{days} days")
    cluster.world.skipped_ns += days * DAY_NS
    for machine in random.sample(machines, len(machines)):
        machine.power_on()
        await asyncio.sleep(random.choice((0, 0.5, 2, 20)))
    await wait_for_renewals(cluster)


async def switch_off_machine(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Switch a machine off for months. If its node then asks for a join token, it gets one."""
    if not machine.has_power:
        return
    machine.power_off()
    await asyncio.sleep(duration_s)
    await run_for_days(cluster, cluster.world.random.choice(_DAYS_OFF[:2]))
    machine.power_on()
    await wait_for_renewals(cluster)


async def run_for_days(cluster: Cluster, days: int) -> None:
    """Let days pass for the running machines, as if their monotonic clocks had counted them."""
    cluster.world.trace.add("fault", "runs on", f"for {days} days")
    for passed in range(0, days, _STRIDE_DAYS):
        stride_ns = min(_STRIDE_DAYS, days - passed) * DAY_NS
        cluster.world.skipped_ns += stride_ns
        for machine in cluster.list_managers():
            machine.manager.components.store.clock.step(stride_ns)
        await asyncio.sleep(_STRIDE_S)


async def wait_for_renewals(cluster: Cluster) -> None:
    """Wait until no certificate is expired, and follow the remedy of each node that has one."""

    def list_expired() -> list[Machine]:
        return [
            machine
            for machine in cluster.machines
            if machine.node is None or not machine.node.node_id or machine.node.status.is_expired
        ]

    deadline_s = cluster.world.scheduler.now_s + _RETURN_S
    while not await wait_until(lambda: not list_expired(), 5):
        if cluster.world.scheduler.now_s > deadline_s:
            return  # the rules at rest name what is missing
        for machine in list_expired():
            if machine.node is not None and machine.node.status.fault is NodeFault.EXPIRED:
                with suppress(ApiError, SkepError):
                    await join_again(cluster, machine)


async def join_again(cluster: Cluster, machine: Machine, role: str = "") -> None:
    """Run the command that `docker swarm join-token ROLE` prints, on a member."""
    node = await cluster.request("GET", f"/nodes/{machine.name}")
    tokens = (await cluster.request("GET", "/swarm"))["JoinTokens"]
    request = SwarmJoinRequest(
        RemoteAddrs=[f"{manager.address}:2377" for manager in cluster.list_managers()],
        JoinToken=tokens[role or node["Spec"]["Role"].title()],
    )
    await run_in(machine.daemon.process, join(machine.daemon.env, request))
