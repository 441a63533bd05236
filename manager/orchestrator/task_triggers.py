"""Decide which task changes the orchestrator must act on."""

from __future__ import annotations

from manager.orchestrator.claims.core.same_node import is_member_task
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.reload_progress import get_ready_ns
from manager.orchestrator.service_views import get_abort_time_ns, get_service, should_rebalance
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action as StoreAction
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.replication import has_group
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.task_groups import list_slot_tasks
from skep.api.labels.change_mode import is_reloadable
from skep.api.reasons.tasks import TaskReason
from skep.api.types.services import UpdateState
from skep.api.types.tasks import TaskState

_FINISHED_STATES = frozenset({UpdateState.COMPLETED.value, UpdateState.ROLLBACK_COMPLETED.value})


class TaskTriggers:
    """Filters task events, using a store view that already includes those events.

    Most changes need no work: they are intermediate states of a starting task, or the
    orchestrator's own writes.
    """

    def __init__(self, view: View) -> None:
        self.version = view.version
        self._view = view
        self._tasks = view.tasks
        self._updating: dict[str, bool] = {}
        self._grouped: dict[str, bool] = {}

    def is_relevant(self, event: StoreEvent, *, is_being_drained: bool) -> bool:
        """Return whether a task's change may require work on its service.

        is_being_drained: the service has tasks on a node that is being drained.
        """
        old, task = event.old, event.object
        if event.action is StoreAction.REMOVE:
            return self._has_group(task) or self._was_last_task(task)
        if self._has_group(task) or (
            old is not None and (_has_reload_result(old, task) or _is_stopped_member(old, task))
        ):
            return True
        state = task.status.State
        has_new_state = state is not (TaskState.NEW if old is None else old.status.State)
        has_new_error = old is not None and task.status.Err != old.status.Err
        if (has_new_error or has_new_state) and is_being_drained:
            return True
        is_replacing = bool(task.replaced_task_id) and task.desired_state is TaskState.READY
        may_hand_over = is_replacing and (has_new_error or state >= TaskState.READY)
        if TaskReason.LEASE_EXPIRING in task.reasons or task.ending_task_id or may_hand_over:
            return True
        if has_new_error and state <= TaskState.ASSIGNED and self._is_updating(task.service_id):
            return True  # the update may have become blocked, or unblocked
        return has_new_state and self._is_new_state_relevant(task)

    def _has_group(self, task: Task) -> bool:
        """Return whether a task belongs to a replication group, where every change matters."""
        is_grouped = self._grouped.get(task.service_id)
        if is_grouped is None:
            service = self._view.services.get(task.service_id)
            is_grouped = self._grouped[task.service_id] = service is not None and has_group(service)
        return is_grouped

    def _is_new_state_relevant(self, task: Task) -> bool:
        state = task.status.State
        if state is TaskState.RUNNING:
            if task.job_iteration is not None and is_reloadable(task.service_labels):
                return True  # a secret may have been rotated while the task was starting
            return self._is_updating(task.service_id) or self._has_running_predecessor(task)
        if state is TaskState.ASSIGNED:
            if self._may_have_become_canary(task):
                return True
            return task.desired_state is TaskState.READY and self._must_wait_for_predecessor(task)
        if state > TaskState.RUNNING:
            return task.desired_state <= TaskState.COMPLETE or self._has_waiting_successor(task)
        return False

    def _may_have_become_canary(self, task: Task) -> bool:
        """Return whether a rollout changes the placement, so a task's node decides its side."""
        if active_rollout(self._view, task.service_id) is None:
            return False
        service = get_service(self._view, task.service_id)
        return task.spec.Placement != service.spec.TaskTemplate.Placement

    def _has_running_predecessor(self, task: Task) -> bool:
        """Return whether an older task in the slot is kept running until this task is up.

        This is the case with `--update-order start-first`. The update that created this task may
        already have finished.
        """
        return any(
            other.id != task.id and other.desired_state is TaskState.RUNNING
            for other in self._tasks_in_slot(task)
        )

    def _was_last_task(self, task: Task) -> bool:
        """Return whether a deleted task was the last task of a service that is being removed."""
        if self._tasks.count(service=task.service_id):
            return False
        service = self._view.services.get(task.service_id)
        return service is not None and service.is_removed

    def _has_waiting_successor(self, task: Task) -> bool:
        """Return whether a READY task in the same slot is waiting for this task to stop."""
        return any(other.desired_state is TaskState.READY for other in self._tasks_in_slot(task))

    def _must_wait_for_predecessor(self, task: Task) -> bool:
        """Return whether an older task in the slot has yet to stop before this task may start.

        The service is then reconciled, since there is no need to wait for a task on a down node.
        """
        return any(
            other.desired_state > TaskState.COMPLETE and other.status.State <= TaskState.RUNNING
            for other in self._tasks_in_slot(task)
        )

    def _tasks_in_slot(self, task: Task) -> list[Task]:
        return list_slot_tasks(self._tasks, task.service_id, get_slot_key(task))

    def _is_updating(self, service_id: str) -> bool:
        """Return whether a service is being updated or rebalanced."""
        is_updating = self._updating.get(service_id)
        if is_updating is None:
            service = self._view.services.get(service_id)
            is_updating = service is not None and _is_updating(self._view, service)
            self._updating[service_id] = is_updating
        return is_updating


def _has_reload_result(old: Task, task: Task) -> bool:
    """Return whether a task's reload has just succeeded or failed."""
    return task.reload is not None and old.reload != task.reload and bool(get_ready_ns(task))


def _is_stopped_member(old: Task, task: Task) -> bool:
    """Return whether claims/same_node_loop.py may have stopped a task, and so emptied its slot."""
    return old.desired_state < task.desired_state is TaskState.SHUTDOWN and is_member_task(task)


def _is_updating(view: View, service: Service) -> bool:
    status = service.update_status
    if status is not None and status.State not in _FINISHED_STATES and not status.CompletedAt:
        return True
    return bool(get_abort_time_ns(view, service)) or should_rebalance(view, service)
