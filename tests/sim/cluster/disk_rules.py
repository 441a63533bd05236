"""The rules about disks: a dead or hung one is noticed in time, and a slow one is left alone."""

from __future__ import annotations

import asyncio

from skep.api.types.monitoring.overview import FindingLevel
from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule

NOTICE_S = 15.0
_OBSERVATION_S = 20
_POLL_S = 2


async def list_disk_errors(cluster: Cluster, via: Machine | None = None) -> list[tuple[str, str]]:
    """Return the node and the reason of each error about a disk."""
    return [
        (finding.Name, finding.Reason)
        for finding in (await cluster.read_overview(via)).Problems
        if finding.Reason.startswith("disk-") and finding.Level is FindingLevel.ERROR
    ]


async def check_broken_disk(
    cluster: Cluster, oracle: Oracle, machine: Machine, state: DiskState
) -> None:
    """Let one disk of a healthy cluster die or hang, check the reaction, and repair the disk."""
    managers = cluster.list_managers()
    keeps_quorum = machine not in managers or len(managers) > 2
    machine.disk.set_state(state)
    await asyncio.sleep(NOTICE_S)
    for _ in range(_OBSERVATION_S // _POLL_S):
        if keeps_quorum and cluster.leader in (None, machine):
            oracle.report(Rule.LEADER_WRITES, f"{cluster.leader} leads; {machine} is {state}")
        # A manager stops with a dead disk. Without a quorum, only its own daemon knows why.
        if keeps_quorum or state is DiskState.HUNG:
            errors = await list_disk_errors(cluster)
            if [name for name, _ in errors] != [machine.name]:
                oracle.report(Rule.DISK_IS_NAMED, f"{machine} is {state}, but status has {errors}")
        if keeps_quorum and (actual := await cluster.read_node_state(machine)) != "disconnected":
            oracle.report(Rule.DISK_IS_NAMED, f"the disk is {state}, but {machine} is {actual}")
        await asyncio.sleep(_POLL_S)
    machine.disk.set_state(DiskState.FINE)


async def check_slow_disk(cluster: Cluster, oracle: Oracle, machine: Machine) -> None:
    """Slow one disk of a healthy cluster down for a while, and check that nothing follows."""
    expected = cluster.leader, "ready", []
    machine.disk.set_state(DiskState.SLOW)
    for _ in range(_OBSERVATION_S):
        await asyncio.sleep(_POLL_S)
        state, errors = await cluster.read_node_state(machine), await list_disk_errors(cluster)
        if (actual := (cluster.leader, state, errors)) != expected:
            oracle.report(Rule.SLOW_DISK_WORKS, f"{actual} instead of {expected}")
    machine.disk.set_state(DiskState.FINE)
