"""The order of an upgrade, and the conditions before and after each node.

           ┌────────────────────────────────────────────────────────────┐
           ▼                                                            │
    wait until the cluster ──► claim ──► install ──► wait until the ──► compare its
    can spare the next node                          node is back       containers
           │                                                │               │
           ▼ time-out                                       ▼ time-out      ▼ one is lost
         stop                                             stop            stop

Workers come first, since a fault costs least there and the managers can still go back. The leader
comes last, which takes one election. Otherwise, the primaries of replication groups follow their
standbys. A run that finds a claim begins with that node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from msgspec import Struct

from skep.api.types.nodes import Node
from skep.api.types.services import Service
from skep.api.types.swarm import LocalNodeState, SwarmInfo
from skep.api.types.tasks import Task, TaskState
from skep.client.machines.core.package import Build
from skep.client.machines.upgrade.core.cluster import Cluster, get_name, get_version, is_ready
from skep.client.machines.upgrade.core.groups import iter_group_faults

MAX_LAG: Final = 64
"""The log entries that a manager may lack. In a busy cluster, every manager lacks a few."""

_EXITED_STATES: Final = (TaskState.COMPLETE, TaskState.FAILED)


class Daemon(Struct, frozen=True):
    """A daemon's own report."""

    build: Build
    swarm: SwarmInfo
    data_root: str = ""
    stops_containers: bool = False
    """Whether a restart would stop containers, because `live-restore` is off."""

    @property
    def is_locked(self) -> bool:
        """Whether its manager waits for the unlock key."""
        return self.swarm.LocalNodeState == LocalNodeState.LOCKED


class Container(Struct, frozen=True):
    """A container that is meant to keep running. A task's has the version of its service."""

    name: str
    started_at: str
    task_id: str = ""
    service_id: str = ""
    service_version: int = 0


def sort_nodes(cluster: Cluster, node_ids: Collection[str], claimed_id: str = "") -> list[Node]:
    """Return these nodes in the order of their upgrades."""

    def rank(node: Node) -> tuple[bool, bool, bool, bool, str]:
        is_manager = cluster.find_member(node.ID) is not None
        is_leader = cluster.raft.LeaderID == node.ID
        has_primary = any(group.has_primary_on(node.ID) for group in cluster.groups)
        return (claimed_id != node.ID, is_leader, is_manager, has_primary, get_name(node))

    return sorted((node for node in cluster.nodes if node.ID in node_ids), key=rank)


def list_faults(cluster: Cluster, ignored_ids: Collection[str]) -> Iterator[str]:
    """Yield the reasons why the cluster is not whole, apart from these nodes."""
    if not cluster.raft.HasQuorum:
        yield "the managers have no quorum"
    for node in cluster.nodes:
        if node.ID not in ignored_ids and (fault := _find_fault(cluster, node)):
            yield fault


def _find_fault(cluster: Cluster, node: Node) -> str | None:
    member = cluster.find_member(node.ID)
    if not is_ready(node):
        return f"{get_name(node)} is {node.Status.State or 'not ready'}"
    if member is not None and not member.IsReachable:
        return f"the manager of {get_name(node)} is unreachable"
    if member is not None and member.Lag > MAX_LAG:
        return f"the manager of {get_name(node)} has not caught up"
    return None


def find_quorum_risk(cluster: Cluster, node: Node) -> str | None:
    """Return why the managers cannot spare a node. One or two never can, so they need not."""
    voters = [member for member in cluster.raft.Members if member.IsVoter]
    others = [member for member in voters if member.NodeID != node.ID]
    reachable = sum(member.IsReachable for member in others)
    if len(others) in (len(voters), reachable) or reachable > len(voters) // 2:
        return None
    return f"the other managers would have no quorum while {get_name(node)} restarts"


def list_reasons_to_wait(cluster: Cluster, node: Node, skipped_ids: Collection[str]) -> list[str]:
    """Return the reasons why a node may not restart now."""
    risk = find_quorum_risk(cluster, node)
    return [
        *list_faults(cluster, skipped_ids),
        *([risk] if risk else ()),
        *cluster.changes,
        *(f for group in cluster.groups for f in iter_group_faults(group, node.ID, skipped_ids)),
    ]


def find_daemon_fault(daemon: Daemon, target: Build) -> str | None:
    """Return why a node is not back, by its daemon's own report."""
    if not daemon.build.matches(target):
        return f"it still runs Skep {daemon.build}"
    if daemon.swarm.LocalNodeState != LocalNodeState.ACTIVE:
        reason = f": {daemon.swarm.Error}" if daemon.swarm.Error else ""
        return f"its state in the swarm is {daemon.swarm.LocalNodeState}{reason}"
    return None


def find_member_fault(cluster: Cluster, node_id: str, target: Build) -> str | None:
    """Return why a node is not back, by the managers' report."""
    node, member = cluster.find_node(node_id), cluster.find_member(node_id)
    if node is None:
        return "it has been removed from the cluster"
    if not cluster.raft.HasQuorum:
        return "the managers have no quorum"
    if fault := _find_fault(cluster, node):
        return fault
    # An old leader may still show the state from before the restart.
    if get_version(node) != target.version:
        return "it has not registered with the leader"
    if member is not None and member.Version != target.version:
        return f"its manager runs Skep {member.Version}"
    return None


def list_lost_containers(
    before: Mapping[str, Container],
    after: Mapping[str, Container],
    tasks: Iterable[Task],
    services: Iterable[Service],
) -> list[str]:
    """Return the names of the containers that have stopped or restarted. The keys are ids.

    A deploy may replace tasks meanwhile, above all before a resumed run. Those are not lost.
    """
    tasks_by_id = {task.ID: task for task in tasks}
    versions = {service.ID: service.Version.Index for service in services}

    def is_replaced(container: Container) -> bool:
        task = tasks_by_id.get(container.task_id)
        is_stopped = task is None or (
            task.DesiredState > TaskState.RUNNING and task.Status.State not in _EXITED_STATES
        )
        has_changed = versions.get(container.service_id) != container.service_version
        return bool(container.task_id) and is_stopped and has_changed

    return sorted(
        container.name
        for key, container in before.items()
        if key not in after or after[key].started_at != container.started_at
        if not is_replaced(container)
    )
