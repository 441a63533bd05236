"""Assess the progress of a rotation in each service that uses the secret or config.

Every service eventually leaves the states UPDATING and ROLLING_BACK, so that clients never wait
forever: an update that makes no progress counts as halted.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.blocked_update import get_blocked_reason
from manager.orchestrator.core.database_passwords import (
    is_locked_out,
    lacks_password,
    list_password_ids,
    list_password_variables,
)
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.dirty import differs_beyond_versions, has_older_versions
from manager.orchestrator.core.draft import task_order
from manager.orchestrator.core.failed_rotations import has_own_failure
from manager.orchestrator.core.readiness import get_baseline
from manager.orchestrator.core.reload_progress import (
    get_reload_error,
    is_reloading,
    list_notified_ids,
)
from manager.orchestrator.core.update_progress import describe_failure
from manager.orchestrator.core.updater import is_update_paused, is_updating
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.rollouts.core.waits import describe_with_wait
from manager.secrets.core.usage import is_active, list_services_using
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids, references_any
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_disk_fault, is_up
from manager.state.queries.replication import find_wait_to_stop
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import (
    active_rollout,
    describe,
    is_halted,
    service_at_revision,
    stable_service,
)
from manager.state.queries.secret_versions import (
    get_current_since_ns,
    get_original_name,
    list_stored_versions,
)
from skep.api.reasons.tasks import TaskReason
from skep.api.types.deploys.contents import RotationState, ServiceRotation
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import MINUTE_NS, SECOND_NS

BLOCKED_TIMEOUT_NS: Final = 30 * SECOND_NS
"""How long an update may stall for a known reason, such as a task without a node."""
NO_PROGRESS_TIMEOUT_NS: Final = 10 * MINUTE_NS
"""How long an update may stall for no known reason, as during the pull of a large image."""

_FAILED_STATES: Final = (RotationState.HALTED, RotationState.ROLLED_BACK)


def assess_rotation(
    view: View, version_ids: Sequence[str], other_ids: Collection[str], now_ns: int
) -> list[ServiceRotation]:
    """Return each service's progress towards versions. `other_ids` are their other versions."""
    all_ids = {*version_ids, *other_ids}
    services = sorted(list_services_using(view, all_ids), key=lambda service: service.spec.Name)
    services = [
        s for s in services if s.job is None and references_any(s.spec.TaskTemplate, all_ids)
    ]
    pairs = [(s, _assess_service(view, s, version_ids, set(other_ids), now_ns)) for s in services]
    failed_ids = {service.id for service, rotation in pairs if rotation.State in _FAILED_STATES}
    return [
        replace(rotation, State=RotationState.HALTED)
        if failed_ids and find_wait(view, service).awaited_id in failed_ids
        else rotation
        for service, rotation in pairs
    ]


def _assess_service(
    view: View, service: Service, version_ids: Sequence[str], other_ids: set[str], now_ns: int
) -> ServiceRotation:
    version_id = _choose_version(view, service, version_ids)
    tasks = [task for task in view.tasks.by(service=service.id) if _is_relevant(view, task)]
    state, message = _compute_state(view, service, tasks, other_ids, now_ns)
    if state is RotationState.DONE and (abort := _find_abort(view, service, version_id)):
        state, message = RotationState.ROLLED_BACK, abort
    elif state is RotationState.ROLLED_BACK and active_rollout(view, service.id):
        message = _describe_failed_try(view, service, version_id) or message
    previous = service.previous_spec if is_updating(service) else None
    has_outdated_tasks = any(not other_ids.isdisjoint(list_notified_ids(task)) for task in tasks)
    is_password = version_id in list_password_ids(service.spec.TaskTemplate, service.spec.Labels)
    return ServiceRotation(
        Service=service.spec.Name,
        State=state,
        Message=sanitize_line(message),
        IsPending=has_outdated_tasks
        or (previous is not None and references_any(previous.TaskTemplate, other_ids))
        or (is_password and state is not RotationState.DONE),
        IsRefused=_has_refused_password(tasks, other_ids),
        IsLockedOut=state in _FAILED_STATES
        and _has_locked_out_task(view, service, tasks, other_ids),
    )


def _choose_version(view: View, service: Service, version_ids: Sequence[str]) -> str:
    """Return the first of these versions whose secret or config a service uses."""
    used = list_stored_versions(view, list_secret_and_config_ids(service.spec.TaskTemplate))
    names = {*map(get_original_name, used)}
    versions = list_stored_versions(view, version_ids)
    return next((v.id for v in versions if get_original_name(v) in names), version_ids[0])


def _find_abort(view: View, service: Service, version_id: str) -> str:
    """Describe the abort of a rollout whose canary tasks were just trying a version; else ""."""
    rollout = view.rollouts.get(service.id)
    if rollout is None or rollout.state is not RolloutState.ABORTED:
        return ""
    version = view.secrets.get(version_id) or view.configs.require(version_id)
    revision = next((r for r in revisions_of(view, service.id) if r.number == rollout.canary), None)
    if revision is None or rollout.since_ns < get_current_since_ns(version):
        return ""
    canary = service_at_revision(service, revision)
    if not differs_beyond_versions(canary.spec, service.spec):
        return ""
    tasks = [t for t in view.tasks.by(service=service.id) if t.meta.created_ns < rollout.since_ns]
    has_tried = any(
        task.spec_version == canary.spec_version and references_any(task.spec, {version_id})
        for task in tasks
    )
    was_unfinished = any(
        has_older_versions(canary, task) and not 0 < task.ended_ns < rollout.since_ns
        for task in tasks
    )
    return describe(rollout) if has_tried and was_unfinished else ""


def _describe_failed_try(view: View, service: Service, version_id: str) -> str:
    tasks = view.tasks.by(service=service.id)
    failed = [t for t in tasks if has_own_failure(t) and references_any(t.spec, {version_id})]
    if not failed:
        return ""
    return f"rotation rolled back {describe_failure(max(failed, key=task_order))}"


def _has_locked_out_task(
    view: View, service: Service, tasks: list[Task], other_ids: set[str]
) -> bool:
    old = {t.spec_version: t.spec for t in tasks if references_any(t.spec, other_ids)}
    return any(is_locked_out(view, service, spec) for spec in old.values())


def _has_refused_password(tasks: list[Task], other_ids: set[str]) -> bool:
    new_tasks = (task for task in tasks if not references_any(task.spec, other_ids))
    return any(TaskReason.PASSWORD_REFUSED in task.reasons for task in new_tasks)


def _compute_state(
    view: View, service: Service, tasks: list[Task], other_ids: set[str], now_ns: int
) -> tuple[RotationState, str]:
    status = service.update_status
    message = "" if status is None else status.Message
    rollout = active_rollout(view, service.id)
    is_paused = is_update_paused(service)
    idle_ns = now_ns - _get_last_progress_ns(service, tasks)
    if references_any(service.spec.TaskTemplate, other_ids):
        is_returning = is_updating(service) and not is_paused
        if rollout is not None:  # it continues, and only the tasks with this version go back
            is_returning = not all(_is_back(task, other_ids) for task in tasks)
        if is_returning and idle_ns < NO_PROGRESS_TIMEOUT_NS:
            return RotationState.ROLLING_BACK, message
        return RotationState.ROLLED_BACK, message or "the service uses another version"
    if rollout is not None and references_any(
        stable_service(view, service, rollout).spec.TaskTemplate, other_ids
    ):
        return _get_rollout_state(rollout), describe_with_wait(view, service, rollout)
    if rollout is None and is_paused:
        return RotationState.HALTED, message
    ready_count = sum(_is_ready(service, task, other_ids, now_ns) for task in tasks)
    summary = _summarize(tasks, ready_count)
    # Only a running task of a database shows that its server accepts the password.
    is_database = list_password_variables(service.spec)
    task_count = len(tasks) if is_database else view.tasks.count(service=service.id)
    awaits_first_task = not task_count and count_wanted_tasks(view, service) > 0
    # Do not wait for an unrelated rollout to end, only for its tasks to get the new version.
    if (
        ready_count == len(tasks)
        and not awaits_first_task
        and (rollout is not None or not is_updating(service))
    ):
        return RotationState.DONE, summary
    stall_reason, timeout_ns = _find_stall(view, service, tasks)
    is_stuck = idle_ns > timeout_ns
    if _has_refused_password(tasks, other_ids):
        is_stuck = True
    elif any(map(lacks_password, tasks)) or find_wait(view, service).awaited_id:
        # A replication group needs a switchover first. A dependency's own state shows a failure.
        is_stuck = idle_ns > NO_PROGRESS_TIMEOUT_NS
    reason = stall_reason or ("no progress" if is_stuck else "")
    state = RotationState.HALTED if is_stuck else RotationState.UPDATING
    awaited = (task for task in tasks if not _is_ready(service, task, other_ids, now_ns))
    return state, "; ".join(filter(None, (summary, reason, _describe_disk_fault(view, awaited))))


def _is_back(task: Task, other_ids: set[str]) -> bool:
    return is_healthy(task) and not is_reloading(task) and references_any(task.spec, other_ids)


def _describe_disk_fault(view: View, tasks: Iterable[Task]) -> str:
    nodes = filter(None, (view.nodes.get(task.node_id) for task in tasks))
    node = next(filter(has_disk_fault, nodes), None)
    return "" if node is None else f"node {node.display_name} cannot write to its disk"


def _summarize(tasks: list[Task], ready_count: int) -> str:
    """Describe the progress, counting each slot once even if it has stopping or waiting tasks."""
    running = [task for task in tasks if task.desired_state is TaskState.RUNNING]
    running_slots = {task.slot or task.node_id for task in running}
    waiting = [task for task in tasks if task.desired_state < TaskState.RUNNING]
    desired = len(running) + sum(
        (task.slot or task.node_id) not in running_slots for task in waiting
    )
    if not tasks:
        return "no tasks"
    summary = f"{min(ready_count, desired)} of {desired} tasks run with this version"
    return f"{summary}; old tasks are stopping" if desired <= ready_count < len(tasks) else summary


def _get_rollout_state(rollout: Rollout) -> RotationState:
    if rollout.state is not RolloutState.PAUSED:
        return RotationState.UPDATING
    return RotationState.HALTED if is_halted(rollout) else RotationState.PAUSED


def _is_relevant(view: View, task: Task) -> bool:
    """Return whether to wait for a task. A task on a node that is down cannot report."""
    return is_active(task) and (not task.node_id or is_up(view.nodes.get(task.node_id)))


def _is_ready(service: Service, task: Task, other_ids: set[str], now_ns: int) -> bool:
    """Return whether a task is healthy and uses the new version.

    After a crash, the task must also have stayed up for the update's monitor period.
    """
    monitor_ns = update_policy(service.spec, is_rollback=False).monitor_ns
    is_stable = not task.consecutive_early_exits or now_ns >= task.running_ns + monitor_ns
    is_settled = is_stable and not is_reloading(task) and not lacks_password(task)
    return is_healthy(task) and is_settled and other_ids.isdisjoint(list_notified_ids(task))


def _get_last_progress_ns(service: Service, tasks: list[Task]) -> int:
    """Return the time of the last change, plus the longer of update delay and monitor period.

    Restarts in a crash loop do not count as changes.
    """
    policy = update_policy(service.spec, is_rollback=False)
    times_ns = [task.meta.updated_ns for task in tasks if not task.consecutive_early_exits]
    return max([service.meta.updated_ns, *times_ns]) + max(policy.delay_ns, policy.monitor_ns)


def _find_stall(view: View, service: Service, tasks: list[Task]) -> tuple[str, int]:
    """Return why a service makes no progress, and how long its rotation may wait for it."""
    for task in filter(_is_being_compared, tasks):  # its node ends the wait, with a verdict
        return task.status.Err, NO_PROGRESS_TIMEOUT_NS
    if reason := _find_task_obstacle(view, service, tasks):
        return reason, BLOCKED_TIMEOUT_NS
    reason = get_blocked_reason(service.update_status)
    if wait := find_wait_to_stop(service):  # a member with much data starts slowly
        return wait.reason if wait.is_stuck else reason, NO_PROGRESS_TIMEOUT_NS
    return reason, BLOCKED_TIMEOUT_NS if reason else NO_PROGRESS_TIMEOUT_NS


def _is_being_compared(task: Task) -> bool:
    is_first_start = task.status.State is TaskState.STARTING and not task.attempt
    return is_first_start and get_baseline(task) is not None


def _find_task_obstacle(view: View, service: Service, tasks: list[Task]) -> str:
    for task in tasks:
        if error := task.status.Err or get_reload_error(task):
            return error
    if service.spec.Mode.Global is not None and not is_updating(service):
        for node in filter(None, (view.nodes.get(task.node_id) for task in tasks)):
            if node.spec.Availability == NodeAvailability.PAUSE:
                return f"node {node.description.Hostname} is paused, and keeps its task"
    if any(
        task.consecutive_early_exits and task.status.State < TaskState.RUNNING for task in tasks
    ):
        return "its tasks keep failing"
    for task in view.tasks.by(service=service.id):  # a rejected task is never active
        if task.status.State is TaskState.REJECTED and task.desired_state <= TaskState.RUNNING:
            return task.status.Err or "the nodes reject its tasks"
    if dependencies := find_wait(view, service).reason:
        return f"waits for {dependencies}"
    return ""
