"""The rules for a node that is cut off, and returns before it counts as down."""

from __future__ import annotations

import asyncio

from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.faults import isolate
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.shop import WEB

# After this time, the leader no longer holds back because of an earlier delay of its own.
_CALM_S = 30
_START_S = 8
_RETURN_S = 20


async def check_short_cut(
    cluster: Cluster, oracle: Oracle, machine: Machine, duration_s: float
) -> None:
    """Cut a machine off from a cluster at rest."""
    await asyncio.sleep(_CALM_S)
    before, replicas = _list_task_ids(cluster), len(cluster.list_running(WEB))
    keeps_leader = machine is not cluster.leader and cluster.count_voters() != 2

    await isolate(cluster, machine, duration_s)

    started = [c for _, c in cluster.list_running() if c.task_id not in before]
    if any(container.service != WEB for container in started):
        oracle.report(Rule.CUT_KEEPS_TASKS, f"{started} have started")
    elsewhere = [container for host, container in cluster.list_running(WEB) if host is not machine]
    if keeps_leader and duration_s >= _START_S and len(elsewhere) != replicas:
        oracle.report(Rule.STAND_INS_RUN, f"{elsewhere} run for {replicas} replicas")
    await asyncio.sleep(_RETURN_S)
    if changed := before ^ _list_task_ids(cluster):
        oracle.report(Rule.CUT_KEEPS_TASKS, f"these tasks have ended or stayed: {sorted(changed)}")


def _list_task_ids(cluster: Cluster) -> set[str]:
    return {container.task_id for _, container in cluster.list_running()}
