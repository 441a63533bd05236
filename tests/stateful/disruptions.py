"""Record, at every commit, the slots whose running task the manager has stopped by choice."""

from __future__ import annotations

from collections import Counter

from manager.orchestrator.claims.core.consumers import list_task_claims
from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.stacks import has_stack_default
from skep.api.behavior_changes.v0_4 import SAFE_UPDATES
from skep.api.types.tasks import TaskState
from tests.stateful.specs import BUDGET

Slot = tuple[str, int]


class Disruptions:
    """peaks: by service name, the most slots that were stopped by choice at one time.

    A stop is forced, and does not count, if the task's node is down or its drain is past moving,
    or if a move, a backup or a restore holds its data.
    """

    def __init__(self, view: View) -> None:
        self.peaks: Counter[str] = Counter()
        self.violations: list[str] = []
        self._view = view
        self._stopped: set[Slot] = set()

    def record(self, view: View) -> None:
        before, self._view = self._view, view
        wanted = [task for task in view.tasks if task.desired_state <= TaskState.RUNNING]
        empty = {*map(_slot, wanted)} - {_slot(task) for task in wanted if _is_serving(task)}
        stopped = {
            _slot(task)
            for task in view.tasks
            if task.slot
            and task.desired_state is TaskState.SHUTDOWN
            and task.status.State is TaskState.RUNNING
            and _is_serving(before.tasks.get(task.id))
            and _may_stay(before, task)
            and _may_stay(view, task)
        }
        self._check_replacements(before, view)
        self._stopped = (self._stopped | stopped) & empty
        for service_id in {service_id for service_id, _ in stopped & empty}:
            spec = view.services.require(service_id).spec
            count = sum(slot[0] == service_id for slot in self._stopped)
            self.peaks[spec.Name] = max(self.peaks[spec.Name], count)
            has_budget = BUDGET in spec.Labels and service_id not in view.rollouts
            if has_budget and count > max(int(spec.Labels[BUDGET]), 1):
                self.violations.append(f"{count} slots of {spec.Name} were stopped together")

    def _check_replacements(self, before: View, view: View) -> None:
        """No serving task is stopped by choice before its slot's next task is ready to start."""
        for task in view.tasks:
            was_serving = _is_serving(before.tasks.get(task.id))
            if not was_serving or task.desired_state is not TaskState.SHUTDOWN:
                continue
            successors = [
                other
                for other in view.tasks.by(service=task.service_id)
                if (other.slot or other.node_id) == (task.slot or task.node_id)
                and other.desired_state <= TaskState.RUNNING
            ]
            is_early = successors and all(t.status.State < TaskState.READY for t in successors)
            if is_early and _must_wait(before, task) and _must_wait(view, task):
                self.violations.append(f"{task.name} was stopped before its replacement was ready")


def _must_wait(view: View, task: Task) -> bool:
    """Return whether none of the documented exceptions lets a running task stop early."""
    node = view.nodes.require(task.node_id)
    is_drained = node.spec.Availability == "drain"
    waits_in_drain = is_drained and node.drain is not None and node.drain.waits_for_jobs
    waits_in_drain = waits_in_drain and not _drains_as_in_third_release(view, task)
    mounts = task.spec.ContainerSpec.Mounts
    rollout = view.rollouts.get(task.service_id)
    return (
        view.schema >= 4
        and task.status.State is TaskState.RUNNING
        and _may_stay(view, task)
        and (not is_drained or (waits_in_drain and not mounts and not task.status.UnnamedVolumes))
        and not any(mount.Type == "cluster" for mount in mounts)
        and (rollout is None or rollout.is_global)  # its end removes one of a slot's two sides
    )


def _drains_as_in_third_release(view: View, task: Task) -> bool:
    """Return whether a task outside of new stacks has constraints, or a replica that stays."""
    service = view.services.get(task.service_id)
    if service is None or has_stack_default(view, service.spec, SAFE_UPDATES):
        return False
    placement = service.spec.TaskTemplate.Placement
    return bool(placement and placement.Constraints) or any(
        _is_serving(other) and other.node_id != task.node_id
        for other in view.tasks.by(service=service.id)
    )


def _slot(task: Task) -> Slot:
    return task.service_id, task.slot


def _is_serving(task: Task | None) -> bool:
    return task is not None and task.desired_state is task.status.State is TaskState.RUNNING


def _may_stay(view: View, task: Task) -> bool:
    node = view.nodes.require(task.node_id)
    is_emptied = node.spec.Availability == "drain" and (
        node.drain is None or node.drain.state != "moving"
    )
    is_held = any(
        operation.holds_claims
        and not {*operation.claim_ids}.isdisjoint(c.id for c in list_task_claims(view, task))
        for operation in view.volume_operations
    )
    return node.status.State != "down" and not is_emptied and not is_held
