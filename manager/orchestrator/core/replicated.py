"""The orchestrator for replicated services: scale to the desired number of replicas.

Each replica has a numbered *slot*, which holds its current task and its past tasks.
"""

from __future__ import annotations

from itertools import count, filterfalse, islice

from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.core.draft import ServiceDraft, slot_order
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.restart import is_finished
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


def scale(draft: ServiceDraft) -> None:
    """Fill the lowest free slots, or remove surplus slots from the nodes with the most tasks.

    A slot whose task has ended and will not be restarted counts as filled. Removal only sets the
    desired state: the agent stops the container, then the reaper deletes the task.
    """
    replicas = get_replicas(draft.service.spec)
    slots = draft.slots()
    filled = {key: tasks for key, tasks in slots.items() if is_filled(draft, tasks)}
    missing_count = replicas - len(filled) - len(draft.omitted.filled)
    new_slots = _fill_slots(draft, filled, missing_count) if missing_count > 0 else set()
    surplus = _sort_for_removal(draft, filled)[:-missing_count] if missing_count < 0 else []
    unused = [key for key in slots if key not in filled and key not in new_slots]
    removed = [*draft.include_batch(surplus), *unused]
    slots = draft.slots() if surplus else slots
    for key in removed:
        remove_slot(draft, slots[key])


def get_replicas(spec: ServiceSpec) -> int:
    """Return a replicated service's number of slots."""
    replicated = spec.Mode.Replicated
    return 1 if replicated is None or replicated.Replicas is None else replicated.Replicas


def is_filled(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether a slot has a runnable task, or an ended task that is not restarted."""
    if any(draft.is_runnable(task) for task in tasks):
        return True
    return tasks[-1].desired_state < TaskState.REMOVE and is_finished(tasks[-1], draft.now_ns)


def remove_slot(draft: ServiceDraft, tasks: list[Task]) -> None:
    """Stop and remove a slot's tasks."""
    for task in tasks:
        if task.desired_state < TaskState.REMOVE:
            draft.set_desired_state(task, TaskState.REMOVE)


def _fill_slots(
    draft: ServiceDraft, filled: dict[SlotKey, list[Task]], missing_count: int
) -> set[SlotKey]:
    """Create tasks in `missing_count` free slots; return these slots."""
    numbers = filterfalse(draft.omitted.filled.__contains__, count(1))
    free_slots = draft.include_batch(
        islice(filterfalse(filled.__contains__, numbers), missing_count)
    )
    slots = draft.slots()
    for number in free_slots:
        draft.create(draft.initial_state(slots.get(number, ())), slot=int(number))
    return {*free_slots}


def _sort_for_removal(draft: ServiceDraft, filled: dict[SlotKey, list[Task]]) -> list[SlotKey]:
    """Return the slots in the order of removal.

    Slots without a running task come first. The remaining slots are taken from the nodes with the
    most tasks, highest slot number first. In a rollout, slots with a canary task come last.
    With claims, the highest slots are removed first, so that slot numbers stay contiguous.
    """
    node_ids = draft.omitted.filled | {
        key: _find_running_node_id(draft, tasks) for key, tasks in filled.items()
    }
    keys = sorted(node_ids, key=slot_order)
    if is_stateful(draft.service.spec) or draft.view.has_claims:
        return keys[::-1]
    canary_keys = {key for key, tasks in filled.items() if draft.has_canary(tasks)}
    canary_keys |= draft.omitted.canaries
    ranks: dict[str, int] = {}
    idle, ranked = [], []
    for key in keys:
        if node_id := node_ids[key]:
            ranks[node_id] = rank = ranks.get(node_id, 0) + 1
            ranked.append((key in canary_keys, -rank, node_id, key))
        else:
            idle.append(key)
    return [*reversed(idle), *(key for _, _, _, key in sorted(ranked))]


def _find_running_node_id(draft: ServiceDraft, tasks: list[Task]) -> str:
    for task in tasks:
        is_running = draft.is_runnable(task) and task.status.State is TaskState.RUNNING
        if is_running and is_up(draft.nodes.get(task.node_id)):
            return task.node_id
    return ""
