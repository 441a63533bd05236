"""Classify the slots of a large service, so that a reconciliation reads only the active slots.

    a task or node changes ──► changed ──► active    `reconcile` reads it; then it is changed
                                  └──────► omitted   settled, starting, outdated, missing or vacant

A slot is omitted only if no step of `reconcile` acts on it until the slot or its node changes. A
step that chooses among omitted slots, to scale or update, includes them (`ServiceDraft.include`).
The index is a cache: the plans are the same with and without it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from msgspec.structs import replace

from manager.orchestrator.core.canaries import has_finished_canary
from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft, get_slot_key, task_order
from manager.orchestrator.core.ending_leases import has_ending_lease
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.omitted_slots import MAX_SLOTS_PER_PASS, OmittedSlots, SlotKey
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.secret_rotation import holds_rotation
from manager.orchestrator.core.updater import RunningUpdate, get_running_update
from manager.orchestrator.core.view import ServiceView
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_schedulable, may_keep_tasks
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


class SlotIndex:
    """The classified slots of a replicated service, or of a global service outside of a rollout.

    The owner records each change of a task, adds the slots on changed nodes to `changed`, and
    starts a new index when `is_valid_for` fails.
    """

    def __init__(
        self, service: Service, keys: Iterable[SlotKey], stable: Service | None = None
    ) -> None:
        """Create an index. During a rollout, `stable` is the service with its stable spec."""
        self.changed = set(keys)
        self._stable = stable
        self._spec = service.spec
        self._is_removed = service.is_removed
        self._update = None if stable else get_running_update(service)
        self._omitted = OmittedSlots()
        self._is_in_use = False

    @property
    def is_updating(self) -> bool:
        """Whether an update of the service is running."""
        return self._update is not None

    def is_valid_for(self, service: Service, stable: Service | None = None) -> bool:
        """Return whether the classes hold for a version of the service; scaling keeps them."""
        if service.is_removed is not self._is_removed or not _is_scaled(self._spec, service.spec):
            return False
        if stable and self._stable:
            return _is_scaled(self._stable.spec, stable.spec)
        return stable is self._stable and get_running_update(service) == self._update

    def record(self, old: Task | None, task: Task) -> bool:
        """Record a task's change; return whether it only continues an omitted slot's start.

        old: None for a new task, and `task` itself for a deleted task.
        """
        key = get_slot_key(task)
        is_progress = (
            old is not None
            and old is not task
            and self._stable is None
            and key in self._omitted.starting
            and key not in self.changed
            and task.desired_state is TaskState.RUNNING
            and _is_starting_or_healthy(task)
        )
        if not is_progress:
            self.changed.add(key)
        elif task.status.State is TaskState.RUNNING:
            self._omitted.starting.remove(key)
            self._omitted.starting = self._omitted.starting or set()  # frees an emptied table
            self._omitted.filled[key] = task.node_id
        return is_progress

    def refresh(
        self,
        service: Service,
        nodes: Mapping[str, Node],
        load: Callable[[SlotKey], list[Task]],
        now_ns: int,
    ) -> OmittedSlots | None:
        """Classify changed slots; return the result for one reconciliation, or None if more remain.

        load: returns the stored tasks of a slot.
        """
        omitted = self._omitted
        if self._is_in_use:
            self.changed |= omitted.included
        omitted.load = load
        view = ServiceView(service=service, nodes=nodes, stable=self._stable)
        draft = ServiceDraft(view, now_ns, str)
        for _ in range(min(len(self.changed), MAX_SLOTS_PER_PASS)):
            key = self.changed.pop()
            omitted.forget(key)
            if not _try_omit(draft, self._update, omitted, key):
                omitted.included.add(key)
        self._is_in_use = not self.changed
        if self.changed:
            return None
        self.changed = set()  # an emptied set keeps its memory
        return omitted


def _is_scaled(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether two specs differ at most in the number of replicas."""
    return new is old or replace(new, Mode=old.Mode) == old


def _try_omit(
    draft: ServiceDraft, update: RunningUpdate | None, omitted: OmittedSlots, key: SlotKey
) -> bool:
    """Record a slot as omitted, unless it is active; return whether it was omitted."""
    tasks = omitted.load(key)
    updated = None if update is None else update.find_task(draft, tasks)
    is_monitored = update and updated and not update.has_passed(draft, updated)
    has_lease = any(task.ending_task_id for task in tasks)
    if is_monitored or has_lease or _has_waiting_replacement(draft, tasks):
        return False
    if draft.view.stable is not None:
        return _try_omit_in_rollout(draft, omitted, key, tasks)
    runnable = [task for task in tasks if draft.is_runnable(task)]
    if not runnable:
        return _try_omit_empty(draft, omitted, key, tasks)
    task = runnable[0]
    if len(runnable) > 1 or not _is_undisturbed(draft, task):
        return False
    is_running = task.status.State is TaskState.RUNNING
    if needs_update(draft.service, task, draft.nodes.get(task.node_id)):
        if not is_running or updated is not None or not _has_active_node(draft, task):
            return False
        omitted.outdated.add(key)
    elif not is_running:
        omitted.starting.add(key)
    elif updated is not None:
        omitted.updated.add(key)
    omitted.filled[key] = task.node_id if is_running else ""
    return True


def _has_waiting_replacement(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether a slot's task runs on for a replacement, which may have failed."""
    return len(tasks) > 1 and any(
        draft.is_runnable(old) and old.id == new.replaced_task_id for old in tasks for new in tasks
    )


def _try_omit_in_rollout(
    draft: ServiceDraft, omitted: OmittedSlots, key: SlotKey, tasks: list[Task]
) -> bool:
    """Omit a slot if each side has at most one runnable task, which is current and undisturbed."""
    tasks = sorted(tasks, key=task_order)
    stable_side, canary_side = draft.split_by_side(tasks)
    if not (_is_side_settled(draft, stable_side) and _is_side_settled(draft, canary_side)):
        return False
    runnable = [task for task in tasks if draft.is_runnable(task)]
    if not runnable:
        return _try_omit_empty(draft, omitted, key, tasks)
    if any(map(draft.is_runnable, canary_side)):
        omitted.canaries.add(key)
    elif has_finished_canary(draft, canary_side):
        return False
    node_ids = [task.node_id for task in runnable if task.status.State is TaskState.RUNNING]
    if len(node_ids) < len(runnable):
        omitted.starting.add(key)
    omitted.filled[key] = node_ids[0] if node_ids else ""
    return True


def _is_side_settled(draft: ServiceDraft, tasks: list[Task]) -> bool:
    runnable = [task for task in tasks if draft.is_runnable(task)]
    if len(runnable) > 1 or holds_rotation(draft, tasks):
        return False
    return all(
        _is_undisturbed(draft, task)
        and not needs_update(draft.service_for(task), task, draft.nodes.get(task.node_id))
        for task in runnable
    )


def _try_omit_empty(
    draft: ServiceDraft, omitted: OmittedSlots, key: SlotKey, tasks: list[Task]
) -> bool:
    """Omit a slot without a runnable task, unless it has finished or has tasks to remove."""
    node = draft.nodes.get(key) if isinstance(key, str) else None
    if node is None or draft.service.is_removed:
        return all(task.desired_state >= TaskState.REMOVE for task in tasks)
    if any(is_finished(task, draft.now_ns) for task in tasks):
        return False
    if is_schedulable(node) and meets_constraints(draft.service, node):
        omitted.missing.add(key)
    return True


def _is_undisturbed(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task is starting or healthy, and may stay on its node."""
    if task.desired_state is not TaskState.RUNNING or not _is_starting_or_healthy(task):
        return False
    if not task.node_id:
        return True
    node = draft.nodes.get(task.node_id)
    if node is None or not may_keep_tasks(node):
        return False
    return bool(task.slot) or meets_constraints(draft.service, node)


def _is_starting_or_healthy(task: Task) -> bool:
    if task.status.State.rank < TaskState.RUNNING.rank:
        return True
    return is_healthy(task) and not has_ending_lease(task)


def _has_active_node(draft: ServiceDraft, task: Task) -> bool:
    """Return whether an update would visit a task's slot; it skips a global task's paused node."""
    return bool(task.slot) or is_schedulable(draft.nodes[task.node_id])
