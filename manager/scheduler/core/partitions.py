"""Keep new tasks off nodes that are partitioned from the tasks' overlay networks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState


class PartitionedNodes(Struct, frozen=True, kw_only=True):
    """The ids of the nodes with broken overlay tunnels, as determined by `manager.health`.

    encrypted_node_ids:  the nodes partitioned from the networks in `encrypted_network_ids`.
    """

    node_ids: frozenset[str] = frozenset()
    encrypted_node_ids: frozenset[str] = frozenset()
    encrypted_network_ids: frozenset[str] = frozenset()

    def __bool__(self) -> bool:
        return bool(self.node_ids or self.encrypted_node_ids)

    def select(self, task: Task) -> frozenset[str]:
        """Return the nodes that are partitioned from a task's networks."""
        if any(network.network_id in self.encrypted_network_ids for network in task.networks):
            return self.encrypted_node_ids
        return self.node_ids if has_overlay_address(task) else frozenset()


NO_PARTITIONED_NODES: Final = PartitionedNodes()


def select_avoided_nodes(
    partitioned_ids: frozenset[str],
    eligible_ids: Iterable[str],
    slot_tasks: Iterable[Task],
    data_node_ids: Iterable[str],
) -> frozenset[str]:
    """Return the partitioned nodes that new tasks must avoid.

    A partitioned node is still allowed if it has the task's data. It is also allowed if no other
    node is eligible, unless the new task would replace a task that is still reachable.
    """
    has_alternative = not partitioned_ids.issuperset(eligible_ids)
    if has_alternative or any(
        task.status.State is TaskState.RUNNING
        and task.desired_state is TaskState.RUNNING
        and task.node_id not in partitioned_ids
        for task in slot_tasks
    ):
        return partitioned_ids.difference(data_node_ids)
    return frozenset()


def has_overlay_address(task: Task) -> bool:
    """Return whether a task has an overlay address, and so needs the tunnels between nodes."""
    return any(network.addresses for network in task.networks)
