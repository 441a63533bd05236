"""Choose the nodes that a new task prefers, because they have its volumes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from manager.inventory.core.locations import VolumeCopy, locate_used_copies, locate_volume
from manager.inventory.core.mounts import list_data_volumes
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from skep.api.types.node_volumes import VolumeStorage

_MAX_SEARCHED_COPIES: Final = 32
"""A volume on more nodes is no slot's own. Searching them for each task would slow a scale-up."""


def list_data_nodes(state: View | Transaction, task: Task) -> list[str]:
    """Return the nodes that have a task's writable volumes, the best first.

    That is the node that its slot used last; then one with more of the volumes; then newer ones.
    """
    slot_tasks = list_slot_tasks(state, task)
    stack = get_owner(state.services.get(task.service_id))
    ranks: dict[str, tuple[int, int, str]] = {}
    for name in list_data_volumes(task):
        for copy in locate_slot_copies(state, stack, name, slot_tasks):
            used_ns, count, created_at = ranks.get(copy.node_id, (0, 0, ""))
            ranks[copy.node_id] = (
                max(used_ns, copy.used_ns),
                count + 1,
                max(created_at, copy.created_at),
            )
    return sorted(ranks, key=ranks.__getitem__, reverse=True)


def locate_slot_copies(
    state: View | Transaction, stack: str, name: str, slot_tasks: Iterable[Task]
) -> list[VolumeCopy]:
    """Return the copies of a volume that may hold a slot's data, the last used first."""
    is_common = state.unfiltered.node_volumes.count(volume=name) > _MAX_SEARCHED_COPIES
    copies = (
        locate_used_copies(state, name, slot_tasks)
        if is_common
        else locate_volume(state, stack, name, slot_tasks)
    )
    return [c for c in copies if c.storage not in (VolumeStorage.SHARED, VolumeStorage.MEMORY)]


def list_slot_tasks(state: View | Transaction, task: Task) -> list[Task]:
    """Return the stored tasks of a task's slot."""
    return state.tasks.by(slot=slot_key(task.service_id, task.slot))
