"""Derive an update's progress from its tasks, and pause or roll back an update that fails."""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.actions import RollBack, SetUpdateStatus, UndoRotation
from manager.orchestrator.core.completion import has_completed
from manager.orchestrator.core.defaults import UpdateSettings, get_service_policy
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.readiness import has_only_started
from manager.orchestrator.core.reload_progress import (
    get_ready_ns,
    get_reload_error,
    is_reloading,
)
from manager.releases.evidence import ReleaseEvidence, SlotRecord, TaskFailure
from manager.releases.judge import judge
from manager.releases.policies import UPDATE
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_temporarily_down
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.guards import describe_kept_guards, keep_guards
from skep.api.reasons.tasks import TaskReason
from skep.api.types.services import FailureAction, ServiceSpec, UpdateState, UpdateStatus
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS, from_api_time, to_api_time

UPDATING_STATES = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)
_EXITED_STATES = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)
_MIN_UPTIME_NS = 2 * SECOND_NS
ROLLED_BACK_MESSAGE = "update rolled back"


class RunningUpdate(Struct, frozen=True):
    """An update or rollback that is neither paused nor complete."""

    spec_version: int
    started_ns: int
    policy: UpdateSettings

    def find_task(self, draft: ServiceDraft, tasks: list[Task]) -> Task | None:
        """Return the task that the update has created or reloaded in a slot."""
        return _find_task_created_by_update(draft, tasks, self.started_ns)

    def has_passed_monitoring(self, draft: ServiceDraft, task: Task) -> bool:
        """Return whether an updated task still runs after the update delay and monitor period."""
        until_ns = get_ready_ns(task) + max(self.policy.delay_ns, self.policy.monitor_ns)
        is_running = task.status.State is TaskState.RUNNING and not is_reloading(task)
        return is_running and until_ns <= draft.now_ns and not has_failed_early(task, self.policy)


def get_running_update(service: Service) -> RunningUpdate | None:
    """Return a service's update or rollback, if one is running."""
    status = service.update_status
    if status is None or status.CompletedAt or status.State not in UPDATING_STATES:
        return None
    policy = get_service_policy(service, is_rollback=status.State == UpdateState.ROLLBACK_STARTED)
    return RunningUpdate(service.spec_version, from_api_time(status.StartedAt or ""), policy)


class UpdateProgress(Struct, frozen=True):
    """The progress of an update.

    busy:              the number of slots whose new task is still starting.
    delayed:           the number of slots that are within `--update-delay`.
    failed:            the slots whose new task has failed.
    updated:           the number of slots that have a new task.
    monitor_until_ns:  when the last `--update-monitor` period ends.
    """

    busy: int
    delayed: int
    failed: tuple[SlotRecord, ...]
    updated: int
    monitor_until_ns: int


def measure_progress(
    draft: ServiceDraft, policy: UpdateSettings, started_ns: int
) -> UpdateProgress:
    """Return the progress of the update that began at `started_ns`."""
    busy = delayed = 0
    updated = len(draft.omitted.updated)
    monitor_ns, monitor_until_ns = _get_monitor_ns(draft, policy), 0
    failed = []
    for key, tasks in draft.slots().items():
        task = _find_task_created_by_update(draft, tasks, started_ns)
        if task is None or _is_unreachable(draft, key, task):
            continue
        updated += 1
        task_started_ns = get_ready_ns(task)
        if task.status.State < TaskState.RUNNING or is_reloading(task):
            busy += 1
            continue
        if draft.wait_until(task_started_ns + policy.delay_ns):
            delayed += 1
        if failure := _find_failure(task):
            failed.append(SlotRecord(key, (failure,)))
        elif task.status.State is TaskState.RUNNING:
            monitor_until_ns = max(monitor_until_ns, task_started_ns + monitor_ns)
    return UpdateProgress(busy, delayed, tuple(failed), updated, monitor_until_ns)


def _get_monitor_ns(draft: ServiceDraft, policy: UpdateSettings) -> int:
    """Return how long a new task is monitored. As in Docker, a longer delay extends the period."""
    return max(policy.monitor_ns, policy.delay_ns if draft.view.monitors_delay else 0)


def _is_unreachable(draft: ServiceDraft, key: SlotKey, task: Task) -> bool:
    """Return whether a slot is pinned to a down node, so that the update must not wait for it."""
    is_pinned = isinstance(key, str) or is_reloading(task)
    return is_pinned and is_temporarily_down(draft.nodes.get(task.node_id))


def _find_task_created_by_update(
    draft: ServiceDraft, tasks: list[Task], started_ns: int
) -> Task | None:
    """Return the task that the update created or reloaded in a slot, not a later restart of it.

    If that task was rescheduled to another node, return its replacement.
    """
    version = draft.service.spec_version
    ended = None
    for task in tasks:
        if task.reload is None:
            belongs_to_update = task.attempt == 0 and task.meta.created_ns >= started_ns
        else:
            belongs_to_update = task.reload.requested_ns >= started_ns
        if belongs_to_update and task.spec_version == version:
            if draft.is_runnable(task):
                return task
            ended = ended or (task if _has_ended(task) else None)
    return ended


def _has_ended(task: Task) -> bool:
    return task.status.State in _EXITED_STATES


def has_failed_early(task: Task, policy: UpdateSettings) -> bool:
    """Return whether a new or reloaded task has failed within its delay or monitor period."""
    failure = _find_failure(task)
    return failure is not None and failure.run_ns <= max(policy.monitor_ns, policy.delay_ns)


def _find_failure(task: Task) -> TaskFailure | None:
    """Return how an update's task has failed, in its start, in its reload, or since then."""
    if task.reload is None:
        failed_ns = task.ended_ns
        has_failed = _has_ended(task) and not has_completed(task)
    else:
        failed_ns = task.reload.failed_ns or task.ended_ns
        has_failed = bool(failed_ns) and TaskReason.NODE_RESTARTED not in task.reasons
    if not has_failed:
        return None
    return TaskFailure(
        task=task.id,
        error=get_reload_error(task) or task.status.Err,
        first_ns=failed_ns,
        last_ns=failed_ns,
        run_ns=failed_ns - get_ready_ns(task),
    )


def are_unproven(draft: ServiceDraft, running: list[Task], monitor_ns: int) -> bool:
    """Return whether new tasks show no sign of working yet, so that an old task must stay."""
    proven_ns = min(
        task.running_ns + (monitor_ns if task.attempt else min(monitor_ns, _MIN_UPTIME_NS))
        for task in running
    )
    return all(map(has_only_started, running)) and draft.wait_until(proven_ns)


def handle_failures(
    draft: ServiceDraft,
    progress: UpdateProgress,
    dirty_count: int,
    policy: UpdateSettings,
    status: UpdateStatus,
) -> bool:
    """Pause the update or roll it back if too many of its tasks failed; return whether it did."""
    evidence = ReleaseEvidence(
        now_ns=draft.now_ns,
        slot_count=progress.updated + dirty_count,
        max_failure_ratio=policy.max_failure_ratio,
        monitor_ns=_get_monitor_ns(draft, policy),
        slots=progress.failed,
    )
    failure = judge(evidence, UPDATE).failure
    if failure is None or policy.action is FailureAction.CONTINUE:
        return False
    cause = _describe_cause(failure.task, failure.error)
    service = draft.service
    is_rollback = status.State == UpdateState.ROLLBACK_STARTED
    if draft.view.working_versions and (is_rollback or policy.action is FailureAction.PAUSE):
        draft.add_action(UndoRotation(service.id, draft.view.working_versions, cause))
        return True
    if is_rollback:
        state, message = UpdateState.ROLLBACK_PAUSED, f"rollback paused {cause}"
    elif policy.action is FailureAction.ROLLBACK and (kept := draft.view.kept_version):
        state, message = UpdateState.PAUSED, f"update paused {cause}; no rollback: {kept}"
    elif policy.action is FailureAction.ROLLBACK and service.previous_spec is not None:
        draft.add_action(_plan_rollback(draft, service.previous_spec, status, cause))
        return True
    else:
        state, message = UpdateState.PAUSED, f"update paused {cause}"
    draft.add_action(SetUpdateStatus(service.id, replace(status, State=state, Message=message)))
    return True


def _plan_rollback(
    draft: ServiceDraft, previous: ServiceSpec, status: UpdateStatus, cause: str
) -> RollBack | SetUpdateStatus:
    """Roll a failed update back; or pause it, if clients could then bypass the service's guards."""
    service = draft.service
    try:
        restored = keep_guards(service.spec, previous)
    except InvalidSpec as error:
        message = f"update paused {cause}; a rollback would open the service: {error.reason}"
        return SetUpdateStatus(
            service.id, replace(status, State=UpdateState.PAUSED, Message=message)
        )
    notes = describe_kept_guards(service.spec.Labels, previous.Labels, restored.Labels)
    rollback_status = replace(
        status,
        State=UpdateState.ROLLBACK_STARTED,
        StartedAt=to_api_time(draft.now_ns),
        Message="; ".join([f"{ROLLED_BACK_MESSAGE} {cause}", *notes]),
    )
    return RollBack(service.id, rollback_status)


def describe_failure(task: Task) -> str:
    """Name a failed task as the cause of a state, with the reason that its node has reported."""
    return _describe_cause(task.id, get_reload_error(task) or task.status.Err)


def _describe_cause(task_id: str, error: str) -> str:
    return f"due to failure or early termination of task {task_id}{error and f': {error}'}"
