"""Assess a service of a deploy by its tasks."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.database_passwords import lacks_password
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.exclusive_jobs import (
    describe_earlier_attempt,
    explain_unknown_outcome,
    find_lost_attempt,
    find_unreported_attempt,
)
from manager.orchestrator.core.reload_progress import get_ready_ns, is_reloading
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.updater import is_update_paused, is_updating
from manager.orchestrator.core.wanted_slots import count_wanted_tasks, group_slots, is_outdated
from manager.orchestrator.groups.core.group import read_group
from manager.orchestrator.groups.core.scaling import is_shrinking
from manager.releases.judge import Judgment, Ruling
from manager.releases.policies import DEPLOY, START, Symptom
from manager.rollouts.core.evidence import judge_service
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.progress.failed_tasks import describe_errors, list_failures
from manager.stacks.progress.job_slots import get_progress_ns, sample_job_slots
from manager.stacks.progress.ports import find_readiness_failure, get_report_deadline_ns
from manager.stacks.progress.primaries import explain_missing_primary, needs_only_primary
from manager.stacks.rules import read_revision_rules
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.database_settings import get_settings_deadline_ns
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import find_wait_to_stop, has_group
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.targets import is_target
from manager.state.queries.task_groups import select_tasks
from skep.api.reasons.tasks import TaskReason
from skep.api.types.deploys.stacks import DeployState, ServiceState
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

SCHEDULING_TIMEOUT_NS: Final = 30 * SECOND_NS
"""How long a task may wait for a node."""


def has_stalled(view: View | Transaction, service: Service, now_ns: int) -> bool:
    """Return whether a service's update is paused, or a job has failed permanently or is lost."""
    if service.job is None:
        return active_rollout(view, service.id) is None and is_update_paused(service)
    slots = group_slots(view, service, now_ns) if count_wanted_tasks(view, service) else {}
    if slots and find_lost_attempt(view, service) is not None:
        return True
    return any(_has_failed_permanently(tasks[-1], now_ns) for tasks in slots.values())


def assess_tasks(
    view: View | Transaction,
    revision: StackRevision,
    service: Service,
    progress: ServiceProgress,
    now_ns: int,
) -> ServiceProgress:
    """Assess a service that is not in a rollout."""
    wanted = count_wanted_tasks(view, service)
    if not wanted:
        return progress
    if needs_only_primary(view, revision, service):
        return _await_primary(view, service, progress)
    candidates, omitted_count = sample_job_slots(view, service)
    slots = group_slots(view, service, now_ns, candidates)
    tasks = [
        task for slot in slots.values() for task in slot if not is_outdated(view, service, task)
    ]
    up_to_date = [
        slot[-1] for slot in slots.values() if not any(is_outdated(view, service, t) for t in slot)
    ]
    is_current = partial(_is_current, view, service)
    failures = [*filter(is_current, list_failures(view, revision, service))]
    judgment = judge_service(view, revision, service, START, now_ns, is_judged=is_current)
    policy = update_policy(service.spec, is_rollback=revision.state is DeployState.ROLLING_BACK)
    needed = [task for task in up_to_date if get_slot_key(task) not in judgment.tolerated]
    started = [task for task in needed if _has_succeeded(view, task, revision, now_ns)]
    refusal = _find_refused_password(tasks, revision)
    if fault := refusal or find_readiness_failure(view, revision, service, [*failures, *tasks]):
        errors = describe_errors(view, failures)
        return replace(
            progress, state=ServiceState.FAILED, message=sanitize_line(fault), errors=errors
        )
    monitor_ends_ns = [get_ready_ns(t) + policy.monitor_ns for t in started if not t.ended_ns]
    monitor_ends_ns.append(judge_probation(view, revision, service, now_ns).until_ns)
    settings_deadline_ns = 0
    if revision.state is not DeployState.ROLLING_BACK:
        monitor_ends_ns += [get_report_deadline_ns(service, t) for t in started if not t.ended_ns]
        monitor_ends_ns.append(settings_deadline_ns := get_settings_deadline_ns(view, service))
    is_in_monitor_period = max(monitor_ends_ns, default=0) > now_ns
    group_wait = _explain_group_wait(view, service, now_ns)
    started_count = len(started) + omitted_count
    has_started = started_count + len(judgment.tolerated & slots.keys()) >= wanted
    if has_started and not (is_in_monitor_period or is_updating(service) or group_wait):
        return _await_primary(view, service, progress)
    progress_times_ns = filter(None, map(get_progress_ns, started))
    grace_ns = max(policy.monitor_ns, policy.delay_ns)
    pending = _find_unplaced(view, service, tasks)
    wake_times_ns = [
        *monitor_ends_ns,
        *([pending.meta.updated_ns + SCHEDULING_TIMEOUT_NS] if pending else []),
    ]
    state, message = (
        _assess_attempts(view, service)
        or _find_blocker(view, service, judgment, pending, now_ns)
        or (
            ServiceState.STARTING,
            _describe_startup(
                service, tasks, started_count, wanted, _count_old_tasks(view, service)
            ),
        )
    )
    if group_wait and state is not ServiceState.FAILED:
        message += f"; {group_wait}"
    elif has_started and settings_deadline_ns > now_ns:
        message += "; waits for its settings to apply"
    return replace(
        progress,
        state=state,
        message=sanitize_line(message),
        progress_ns=max(
            [
                progress.progress_ns,
                settings_deadline_ns,
                *(time_ns + grace_ns for time_ns in progress_times_ns),
            ]
        ),
        wake_ns=min((time_ns for time_ns in wake_times_ns if time_ns > now_ns), default=0),
        errors=describe_errors(view, failures),
    )


def judge_probation(
    view: View | Transaction, revision: StackRevision, service: Service, now_ns: int
) -> Judgment:
    """Judge whether the replacements of a deploy's crashed tasks have run for long enough."""
    is_judged = service.job is None and revision.state is not DeployState.ROLLING_BACK
    if not is_judged or not read_revision_rules(view, revision).judges_new_crashes:
        return Judgment()
    return judge_service(view, revision, service, DEPLOY.without(Symptom.SLOW_LOOP), now_ns)


def _await_primary(
    view: View | Transaction, service: Service, progress: ServiceProgress
) -> ServiceProgress:
    reason = explain_missing_primary(view, service)
    return replace(progress, state=ServiceState.STARTING, message=reason) if reason else progress


def _explain_group_wait(view: View | Transaction, service: Service, now_ns: int) -> str:
    """Return why a replication group has yet to replace or remove a member; "" if it need not."""
    if not has_group(service):
        return ""
    group, wait = read_group(view, service, now_ns), find_wait_to_stop(service)
    if is_shrinking(group):
        return wait.reason if wait else "waits for the surplus members to stop"
    return wait.reason if wait and is_updating(service) else ""


def _assess_attempts(view: View | Transaction, service: Service) -> tuple[ServiceState, str] | None:
    """Return the state and reason if an exclusive job waits for a node's report, else None."""
    if task := find_lost_attempt(view, service):
        return ServiceState.FAILED, explain_unknown_outcome(view, task)
    if task := find_unreported_attempt(view, service):
        return ServiceState.STARTING, explain_unknown_outcome(view, task)
    earlier_attempt = describe_earlier_attempt(view, service)
    return (ServiceState.STARTING, f"waits for {earlier_attempt}") if earlier_attempt else None


def _find_blocker(
    view: View | Transaction,
    service: Service,
    judgment: Judgment,
    pending: Task | None,
    now_ns: int,
) -> tuple[ServiceState, str] | None:
    """Return the state and reason if a service's tasks are failing or blocked, else None."""
    if service.job is None and service.update_status and is_update_paused(service):
        return ServiceState.FAILED, service.update_status.Message
    if judgment.symptom is Symptom.NO_RESTART:
        return ServiceState.FAILED, judgment.message
    if pending is not None and now_ns >= pending.meta.updated_ns + SCHEDULING_TIMEOUT_NS:
        return ServiceState.FAILED, pending.status.Err
    if judgment.ruling is Ruling.FAIL:  # the deploy fails once no other service is starting
        return ServiceState.CRASHING, judgment.message
    if dependencies := find_wait(view, service).reason:
        return ServiceState.WAITING, f"waits for {dependencies}"
    return None


def _count_old_tasks(view: View | Transaction, service: Service) -> int:
    """Return the number of tasks that are still running an outdated spec."""
    if service.job is not None:
        return 0
    return sum(
        task.status.State is TaskState.RUNNING
        and task.desired_state is TaskState.RUNNING
        and is_up(view.nodes.get(task.node_id))
        and is_outdated(view, service, task)
        for task in view.tasks.by(service=service.id)
    )


def _describe_startup(
    service: Service, tasks: list[Task], started: int, wanted: int, old: int
) -> str:
    text = f"{started} of {wanted} tasks {'run' if service.job is None else 'have completed'}"
    if old:
        text += f" as deployed, and {old} still {'runs' if old == 1 else 'run'} as before"
    waiting = [task for task in tasks if task.status.State < TaskState.RUNNING or task.status.Err]
    if not waiting:
        return text
    status = max((task.status for task in waiting), key=lambda status: bool(status.Err))
    if status.State is TaskState.FAILED:  # the error is reported in the deploy's result
        return f"{text}; one has failed"
    return f"{text}; {status.Err or f'one is {status.State.value}'}"


def _has_succeeded(
    view: View | Transaction, task: Task, revision: StackRevision, now_ns: int
) -> bool:
    """Return whether a task is healthy, has completed, or had already ended before the deploy."""
    if is_finished(task, now_ns):
        return task.status.State is TaskState.COMPLETE or task.ended_ns < revision.meta.created_ns
    if task.job_iteration is not None or is_reloading(task) or _awaits_password(task, revision):
        return False
    return is_target(task) and is_up(view.nodes.get(task.node_id))


def _awaits_password(task: Task, revision: StackRevision) -> bool:
    """Return whether a deploy has started a database that does not accept its password."""
    is_new = task.meta.created_ns >= revision.meta.created_ns
    return is_new and lacks_password(task) and revision.state is not DeployState.ROLLING_BACK


def _find_refused_password(tasks: list[Task], revision: StackRevision) -> str:
    refused = (task for task in tasks if TaskReason.PASSWORD_REFUSED in task.reasons)
    return next((task.status.Err for task in refused if _awaits_password(task, revision)), "")


def _has_failed_permanently(task: Task, now_ns: int) -> bool:
    return task.status.State is not TaskState.COMPLETE and is_finished(task, now_ns)


def _is_current(view: View | Transaction, service: Service, task: Task) -> bool:
    iteration = None if service.job is None else service.job.iteration
    return task.job_iteration == iteration and not is_outdated(view, service, task)


def _find_unplaced(view: View | Transaction, service: Service, tasks: list[Task]) -> Task | None:
    """Return a task without a node, unless a stopping task may be about to make room for it."""
    pending = [t for t in tasks if t.status.State is TaskState.PENDING and t.status.Err]
    if not pending or has_stopping_tasks(view, service):
        return None
    return min(pending, key=lambda task: task.meta.updated_ns)


def has_stopping_tasks(view: View | Transaction, service: Service) -> bool:
    """Return whether a node that is up has yet to stop one of a service's tasks."""
    tasks = select_tasks(view, service.id, _is_on_node if service.is_removed else _is_stopping)
    return any(is_up(view.nodes.get(task.node_id)) for task in tasks)


def _is_stopping(task: Task) -> bool:
    return task.desired_state > TaskState.COMPLETE and _is_on_node(task)


def _is_on_node(task: Task) -> bool:
    return TaskState.PENDING < task.status.State <= TaskState.RUNNING
