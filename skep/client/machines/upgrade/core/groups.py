"""The replication groups of a cluster, as an upgrade sees them.

An upgrade stops no container, so it needs no switchover. But a node that fails to come back must
not be the second that a group lacks.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec import Struct

from skep.api.labels.table.replication import REPLICATION_SYNCED
from skep.api.types.data.replication import MemberRole, ReplicationStatus
from skep.api.types.services import Service
from skep.api.types.tasks import Task, TaskState


class GroupTasks(Struct, frozen=True):
    """A group's service, and its tasks that have not been told to stop."""

    service: Service
    tasks: Sequence[Task]

    def has_primary_on(self, node_id: str) -> bool:
        """Return whether a node runs the group's primary."""
        tasks = (task for task in self.tasks if task.NodeID == node_id)
        return any(_get_status(task).Role is MemberRole.PRIMARY for task in tasks)


def iter_group_faults(
    group: GroupTasks, node_id: str, ignored_ids: Collection[str]
) -> Iterator[str]:
    """Yield the reasons why a group cannot spare a node, apart from the ignored nodes."""
    if all(task.NodeID != node_id for task in group.tasks):
        return
    spec = group.service.Spec
    has_probe = REPLICATION_SYNCED.is_set(spec.Labels)
    good_slots = {
        task.Slot
        for task in group.tasks
        if task.NodeID in (node_id, *ignored_ids) or _is_ready(task, has_probe=has_probe)
    }
    for slot in sorted({task.Slot for task in group.tasks} - good_slots):
        yield (
            f"{spec.Name}.{slot} is neither the primary nor synced "
            f"(see `docker service ps --no-trunc {spec.Name}`)"
        )


def _get_status(task: Task) -> ReplicationStatus:
    is_running = task.Status.State is TaskState.RUNNING
    return (task.Status.Replication if is_running else None) or ReplicationStatus()


def _is_ready(task: Task, *, has_probe: bool) -> bool:
    status = _get_status(task)
    if status.Role is MemberRole.STANDBY:
        return status.IsSynced or not has_probe
    return status.Role is MemberRole.PRIMARY
