"""The fault "old disk": a machine boots from a snapshot that was taken when the fault began.

It stays within what Skep promises. A majority of the other managers has what a manager forgets,
and the node has kept its certificate. Otherwise the machine only loses its power.
"""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress

from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Rule

_TIMEOUT_S = 600
_POLL_S = 2


async def set_disk_back(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Set a machine back, wait until it has caught up, and accept the older data of its homes."""
    snapshot, identity = DiskSnapshot(machine), _read_identity(cluster, machine)
    lengths = {files: len(files.writes) for files in _list_live_volumes(machine)}
    await asyncio.sleep(duration_s)
    if not machine.has_power:
        return
    is_promised = identity == _read_identity(cluster, machine) and _may_forget(cluster, machine)
    machine.power_off()
    if not is_promised:
        machine.power_on()
        return
    log = machine.log_files.log
    forgotten_index = log.hard_state.commit if log else 0
    volumes = dict(machine.engine.volumes)
    snapshot.write_to(machine)
    _set_volumes_back(cluster, machine, volumes, lengths)
    cluster.world.trace.add("fault", "sets the disk back", f"of {machine} by {duration_s} s")
    machine.power_on()
    for _ in range(_TIMEOUT_S // _POLL_S):
        await asyncio.sleep(_POLL_S)
        with suppress(ApiError):
            if _has_caught_up(machine, forgotten_index) and await _accept_data(cluster, machine):
                return
    cluster.world.fail(Rule.OLD_DISK_CATCHES_UP, f"{machine} lacks a session, or entries")


def _list_live_volumes(machine: Machine) -> list:
    return [files for files in machine.engine.volumes.values() if not files.staging_for]


def _set_volumes_back(cluster: Cluster, machine: Machine, volumes: dict, lengths: dict) -> None:
    """Take the last writes from the volumes whose application allows for that.

    The others stay, as on a second disk. So do all if an operation has replaced one meanwhile.
    """
    machine.engine.volumes.clear()
    machine.engine.volumes.update(volumes)
    if {*_list_live_volumes(machine)} != lengths.keys():
        return
    for name, files in volumes.items():
        if (excuse := cluster.world.on_lost_writes.get(name)) and files.writes[lengths[files] :]:
            former = [*files.writes]
            del files.writes[lengths[files] :]
            excuse(former, [*files.writes])


def _read_identity(cluster: Cluster, machine: Machine) -> object:
    """Return the node's certificates, and whether it is the only manager."""
    paths = sorted(machine.data_root.glob("swarm/certificates/*.crt"))
    return [path.read_bytes() for path in paths], cluster.count_voters() == 1


def _may_forget(cluster: Cluster, machine: Machine) -> bool:
    """Return whether no quorum can lack an entry that the machine has."""
    if (leader := cluster.leader) is None:
        return False
    voters, own = (
        leader.manager.components.consensus.status().raft.conf.voters,
        machine.log_files.log,
    )
    if own is None or own.raft_id not in voters:
        return True
    others = [m.log_files.log for m in cluster.machines if m is not machine and m.log_files.log]
    holders = [log for log in others if log.raft_id in voters and _get_end(log) >= _get_end(own)]
    return 2 * len(holders) >= len(voters)


def _get_end(log) -> tuple[int, int]:
    last = log.entries[-1] if log.entries else log.start
    return last.term, last.index


def _has_caught_up(machine: Machine, forgotten_index: int) -> bool:
    if (node := machine.node) is None or not node.status.has_session:
        return False
    if not node.status.is_manager:
        return True
    manager = machine.manager
    is_serving = manager is not None and manager.is_serving
    return is_serving and manager.components.consensus.status().applied_index >= forgotten_index


async def _accept_data(cluster: Cluster, machine: Machine) -> bool:
    """Follow the advice for the machine's homes; return whether there was none left."""
    problems = (await cluster.read_overview(cluster.leader)).Problems
    is_accepted = all(problem.Reason != "no-leader" for problem in problems)
    for problem in problems:
        if problem.Reason == "home-set-back" and f" {machine.name} " in problem.Message:
            claim, node = re.search(r"`skep volume set-home (\S+) (\S+)`", problem.Message).groups()
            await cluster.request("POST", f"/cluster/claims/{claim}/move?node={node}")
            is_accepted = False
    return is_accepted
