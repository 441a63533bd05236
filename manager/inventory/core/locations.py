"""Find the nodes that hold a named volume, so that the scheduler can prefer them.

Local volumes of the same name on different nodes are called *copies*; their data is not replicated.
These functions ignore access scopes, so pass only volume names that the caller may mount.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec import Struct

from manager.inventory.core.changes import find_inventory
from manager.inventory.core.mounts import list_data_volumes, list_task_mounts
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.node import node_volume_id
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.volume_ids import find_namesake_nodes
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.tasks import TaskState

_EXITED_STATES = (TaskState.COMPLETE, TaskState.FAILED)

_MAX_SEARCHED_COPIES: Final = 32
"""Above this many copies, search only the nodes that a slot has used, to keep scale-ups fast."""


class VolumeCopy(Struct, frozen=True, kw_only=True):
    """A volume on one node.

    is_reported:  False if the copy is only inferred from a task that mounted it.
    used_ns:      the latest start time of a task that mounted this copy; 0 if none is known.
    """

    node_id: str
    storage: str
    is_reported: bool
    used_ns: int = 0
    created_at: str = ""

    @property
    def is_local(self) -> bool:
        """Whether the data is known to exist only on this node."""
        return self.storage == VolumeStorage.LOCAL


def locate_volume(
    state: View | Transaction, stack: str, name: str, tasks: Iterable[Task] = ()
) -> list[VolumeCopy]:
    """Return a volume's copies, including those on down nodes, most recently used first.

    stack:  the stack that mounts the volume. Copies owned by another access scope are ignored.
    tasks:  the tasks of the slot or services that mount the volume. They are used to sort the
            copies, and to infer unreported copies, for example on a node that runs release 0.3.0.
    """
    state = state.unfiltered
    used = locate_used_copies(state, name, tasks)
    used_node_ids = {copy.node_id for copy in used}
    unused = [
        VolumeCopy(node_id=v.node_id, storage=v.storage, is_reported=True, created_at=v.created_at)
        for v in state.node_volumes.by(volume=name)
        if v.node_id not in used_node_ids and may_use_volume(state, stack, name, v.owner)
    ]
    return sorted([*used, *unused], key=_get_recency, reverse=True)


def locate_used_copies(
    state: View | Transaction, name: str, tasks: Iterable[Task]
) -> list[VolumeCopy]:
    """Return the copies of a volume that these tasks have mounted, most recently used first."""
    state = state.unfiltered
    copies: dict[str, VolumeCopy] = {}
    for task in tasks:
        if (copy := _find_copy(state, name, task)) is not None:
            other = copies.get(copy.node_id)
            if other is None or other.used_ns < copy.used_ns:
                copies[copy.node_id] = copy
    return sorted(copies.values(), key=_get_recency, reverse=True)


def has_volume(state: View | Transaction, node_id: str, name: str) -> bool | None:
    """Return whether a node has a volume; None if its report is missing or incomplete."""
    state = state.unfiltered
    if node_volume_id(node_id, name) in state.node_volumes:
        return True
    inventory = find_inventory(state, node_id)
    return False if inventory is not None and inventory.is_complete else None


def _find_copy(state: View | Transaction, name: str, task: Task) -> VolumeCopy | None:
    if task.status.ContainerStatus is None or task.node_id not in state.nodes:
        return None
    mount = next((mount for mount in list_task_mounts(task) if mount.name == name), None)
    if mount is None:
        return None
    used_ns = task.running_ns or (task.ended_ns if task.status.State in _EXITED_STATES else 0)
    volume = state.node_volumes.get(node_volume_id(task.node_id, name))
    if volume is None and _has_newer_full_report(state, task):
        return None
    return VolumeCopy(
        node_id=task.node_id,
        storage=mount.storage if volume is None else volume.storage,
        is_reported=volume is not None,
        used_ns=used_ns,
        created_at="" if volume is None else volume.created_at,
    )


def _has_newer_full_report(state: View | Transaction, task: Task) -> bool:
    """Return whether the node has reported all its volumes since the task ended."""
    inventory = find_inventory(state, task.node_id)
    if inventory is None or not inventory.is_complete or task.status.State <= TaskState.RUNNING:
        return False
    return inventory.meta.updated_ns > (task.ended_ns or task.meta.updated_ns)


def _get_recency(copy: VolumeCopy) -> tuple[int, str]:
    return copy.used_ns, copy.created_at


def list_data_nodes(state: View | Transaction, task: Task) -> list[str]:
    """Return the nodes that have a task's writable volumes, in order of preference.

    Nodes are ranked by the slot's most recent use, then by volume count, then by newest volume.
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


def find_task_namesake_nodes(state: View | Transaction, task: Task) -> set[str]:
    """Return the nodes on which another scope has a volume of a name that a task mounts."""
    names = [mount.name for mount in list_task_mounts(task)]
    return find_namesake_nodes(state, names, get_owner(state.services.get(task.service_id)))


def locate_slot_copies(
    state: View | Transaction, stack: str, name: str, slot_tasks: Iterable[Task]
) -> list[VolumeCopy]:
    """Return the copies of a volume that may hold a slot's data, most recently used first."""
    has_many_copies = state.unfiltered.node_volumes.count(volume=name) > _MAX_SEARCHED_COPIES
    copies = (
        locate_used_copies(state, name, slot_tasks)
        if has_many_copies
        else locate_volume(state, stack, name, slot_tasks)
    )
    return [c for c in copies if c.storage not in (VolumeStorage.SHARED, VolumeStorage.MEMORY)]


def list_slot_tasks(state: View | Transaction, task: Task) -> list[Task]:
    """Return the stored tasks of a task's slot."""
    return state.tasks.by(slot=slot_key(task.service_id, task.slot))
