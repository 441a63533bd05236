"""Assess the progress of the services in a deploy."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.core.crash_loops import MAX_CRASHES
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.exclusive_jobs import (
    describe_earlier_attempt,
    explain_unknown_outcome,
    find_lost_attempt,
    find_unreported_attempt,
)
from manager.orchestrator.core.immediate import has_rollback_status
from manager.orchestrator.core.reload_progress import get_ready_ns, is_reloading
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.updater import is_update_paused, is_updating
from manager.orchestrator.core.wanted_slots import count_wanted_tasks, group_slots, is_outdated
from manager.rollouts.core.crashes import judge_crashes
from manager.rollouts.core.failures import died_with_node
from manager.rollouts.core.release import has_new_tasks
from manager.rollouts.core.waits import describe_with_wait
from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.backups import iter_backup_progress
from manager.stacks.core.crash_loops import find_new_crash_loop, is_any_unavailable
from manager.stacks.core.first_starts import list_spared_services
from manager.stacks.core.hotfix import is_running_job
from manager.stacks.core.loopback import find_loopback_fault
from manager.stacks.core.members import with_network_names
from manager.stacks.core.pulls import assess_pulls
from manager.stacks.core.readiness import find_readiness_failure, get_probation_ns, list_new_crashes
from manager.stacks.core.restores import AwaitedDump, find_awaited_dump, list_awaited_dumps
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, WatchedService
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import active_rollout, is_halted
from manager.state.queries.stacks import has_stack_default
from manager.state.queries.targets import is_target
from skep.api.behavior_changes.v0_5 import STACK_REVISION_NUMBERS
from skep.api.reasons.tasks import TaskReason
from skep.api.types.stacks import NAMESPACE_LABEL, DeployState, ServiceState
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

SCHEDULING_TIMEOUT_NS: Final = 30 * SECOND_NS
"""How long a task may wait for a node."""

_MAX_ERRORS: Final = 3

_EXITED_STATES: Final = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)


class ServiceProgress(Struct, frozen=True):
    """The state of one service in a deploy.

    progress_ns:  when the service last came closer to being ready.
    wake_ns:      when its state may change without any change in the store; 0 for never.
    errors:       the newest errors of its tasks.
    """

    id: str
    name: str
    state: ServiceState
    message: str = ""
    progress_ns: int = 0
    wake_ns: int = 0
    errors: tuple[str, ...] = ()


def assess_deploy(
    view: View | Transaction, revision: StackRevision, now_ns: int
) -> list[ServiceProgress]:
    """Return the progress of each service that a deploy, or its rollback, waits for."""
    services = [_assess_service(view, revision, watched, now_ns) for watched in revision.watched]
    if revision.state is DeployState.ROLLING_BACK:
        return [*services, *_iter_stopping_services(view, revision, now_ns)]
    services = [_check_loopback(view, revision, s, now_ns) for s in services]
    if dumps := list_awaited_dumps(view, revision.created_ids, revision.meta.created_ns):
        services = [_await_restore(view, revision, s, dumps, now_ns) for s in services]
    services = [_check_crash_loop(view, revision, s, services, now_ns) for s in services]
    if revision.judges_release and any(active_rollout(view, s.id) for s in services):
        services = [_judge_beside_rollout(view, revision, s, now_ns) for s in services]
    services += _iter_pending_services(view, revision, now_ns)
    return _with_backups(view, revision, services) if revision.backups else services


def has_stalled(view: View | Transaction, service: Service, now_ns: int) -> bool:
    """Return whether a service's update is paused, or a job has failed permanently or is lost."""
    if service.job is None:
        return active_rollout(view, service.id) is None and is_update_paused(service)
    slots = group_slots(view, service, now_ns) if count_wanted_tasks(view, service) else {}
    if slots and find_lost_attempt(view, service) is not None:
        return True
    return any(_has_failed_permanently(tasks[-1], now_ns) for tasks in slots.values())


def _iter_pending_services(
    view: View | Transaction, revision: StackRevision, now_ns: int
) -> Iterator[ServiceProgress]:
    """Yield the services that a later step will write."""
    pulls = assess_pulls(view, revision, now_ns) if revision.pulls else {}
    for step in revision.next_steps:
        waiting = ServiceState.WAITING, f"waits for the phase {step.phase}", 0
        for pending in step.pending:
            state, message, wake_ns = pulls.get(pending.name, waiting)
            if _is_inherited_job_running(view, revision, pending):
                state, message = ServiceState.STOPPING, "waits for the end of its earlier run"
            if conflict := _describe_concurrent_change(view, revision, pending):
                state, message = ServiceState.SUPERSEDED, conflict
            yield ServiceProgress(
                pending.id, pending.name, state, sanitize_line(message), wake_ns=wake_ns
            )


def _with_backups(
    view: View | Transaction, revision: StackRevision, services: list[ServiceProgress]
) -> list[ServiceProgress]:
    """Show each unfinished backup as the state of its service, which the deploy need not change."""
    by_name = {service.name: service for service in services}
    for name, state, message in iter_backup_progress(view, revision):
        shown, service = by_name.get(name), view.services.find(name=name)
        if shown is None or shown.state not in (ServiceState.SUPERSEDED, ServiceState.FAILED):
            service_id = "" if service is None else service.id
            by_name[name] = ServiceProgress(service_id, name, state, sanitize_line(message))
    return [*by_name.values()]


def _await_restore(
    view: View | Transaction,
    revision: StackRevision,
    progress: ServiceProgress,
    dumps: list[AwaitedDump],
    now_ns: int,
) -> ServiceProgress:
    """Keep a service that lacks its data from failing. A restore counts as progress."""
    service = view.services.get(progress.id)
    dump = service and find_awaited_dump(view, dumps, service)
    if not service or not dump or progress.state in (ServiceState.READY, ServiceState.SUPERSEDED):
        return progress
    restored_ns = 0
    if dump.restore is not None:
        restored_ns = now_ns if dump.restore.is_active else dump.restore.meta.updated_ns
    progress = replace(progress, progress_ns=max(progress.progress_ns, restored_ns))
    has_only_earlier_crashes = progress.state is ServiceState.CRASHING and all(
        task.ended_ns <= restored_ns for task in list_failures(view, revision, service)
    )
    if not dump.reason and not has_only_earlier_crashes:
        return progress
    message = sanitize_line(dump.reason or "its data is restored")
    return replace(progress, state=ServiceState.STARTING, message=message, errors=())


def _is_inherited_job_running(
    view: View | Transaction, revision: StackRevision, pending: WatchedService
) -> bool:
    """Return whether a superseded deploy's job is still running; an update would kill it."""
    service = view.services.get(pending.id) if pending.name in revision.inherited_names else None
    return service is not None and is_running_job(view, service)


def _describe_concurrent_change(
    view: View | Transaction, revision: StackRevision, pending: WatchedService
) -> str:
    """Describe a concurrent change to a service, which the deploy must not overwrite."""
    service = view.services.find(name=pending.name)
    if not pending.id:
        return "" if service is None else "another command created it"
    if (
        service is None
        or service.id != pending.id
        or service.spec.Labels.get(NAMESPACE_LABEL) != revision.stack
    ):
        return "another command removed it"
    if service.spec_version == pending.spec_version:
        return ""
    if pending.name in revision.inherited_names:
        # Accept any earlier spec: the superseded deploy's update is ongoing, and may roll back.
        is_same = any(
            earlier.meta.created_ns <= revision.meta.created_ns
            and is_same_release(service.spec, earlier.spec)
            for earlier in revisions_of(view, service.id)
        )
    else:
        saved = revision.baseline.services[pending.name]
        is_same = is_same_release(with_network_names(view, service.spec), saved.spec)
    return "" if is_same else "another command updated it"


def _assess_service(
    view: View | Transaction, revision: StackRevision, watched: WatchedService, now_ns: int
) -> ServiceProgress:
    progress = ServiceProgress(watched.id, watched.name, ServiceState.READY)
    service = view.services.get(watched.id)
    if (
        service is None
        or service.is_removed
        or service.spec.Labels.get(NAMESPACE_LABEL) != revision.stack
    ):
        return replace(
            progress, state=ServiceState.SUPERSEDED, message="another command removed it"
        )
    is_changed = service.spec_version != watched.spec_version
    if is_changed and (verdict := _assess_later_change(view, revision, service)):
        errors = _describe_errors(view, list_failures(view, revision, service))
        return replace(progress, state=verdict[0], message=verdict[1], errors=errors)
    if watched.id in revision.ready_ids and not _has_relapsed(view, revision, service):
        return progress
    rollout = view.rollouts.get(service.id)
    if rollout is not None:
        progress = replace(progress, progress_ns=rollout.since_ns)
    if rollout is not None and not rollout.is_finished:
        message = describe_with_wait(view, service, rollout)
        if not has_stack_default(view, service.spec, STACK_REVISION_NUMBERS):
            # Label this as the service's revision, since the output also shows the stack's.
            revision_text = f"on revision {rollout.canary}"
            message = message.replace(revision_text, f"{revision_text} of the service", 1)
        return replace(progress, state=_get_rollout_state(rollout), message=message)
    return _assess_tasks(view, revision, service, progress, now_ns)


def _has_relapsed(view: View | Transaction, revision: StackRevision, service: Service) -> bool:
    """Return whether a ready service must be assessed again. A rollout judges crashes itself."""
    crashes = list_new_crashes(revision, service, list_failures(view, revision, service))
    # Each relapse restarts the deadline, so their number is limited.
    return any(
        t.ended_ns >= revision.progress_ns and t.attempt < MAX_CRASHES for t in crashes
    ) and not any(active_rollout(view, watched.id) for watched in revision.watched)


def _check_loopback(
    view: View | Transaction, revision: StackRevision, progress: ServiceProgress, now_ns: int
) -> ServiceProgress:
    """Hold and then fail a service that listens only on loopback, even if it was ready earlier."""
    if progress.state not in (ServiceState.READY, ServiceState.STARTING):
        return progress
    fault = find_loopback_fault(view, revision, view.services.require(progress.id))
    if fault is None:
        return progress
    return replace(
        progress,
        state=ServiceState.FAILED if 0 < fault.due_ns <= now_ns else ServiceState.STARTING,
        message=sanitize_line(fault.message),
        wake_ns=min(filter(None, (progress.wake_ns, fault.due_ns)), default=0),
    )


def _check_crash_loop(
    view: View | Transaction,
    revision: StackRevision,
    progress: ServiceProgress,
    services: list[ServiceProgress],
    now_ns: int,
) -> ServiceProgress:
    """Mark a service in a slow crash loop as failed, even if it was ready earlier."""
    if progress.state not in (ServiceState.READY, ServiceState.STARTING):
        return progress
    service = view.services.require(progress.id)
    crashes = find_new_crash_loop(view, revision, service, now_ns)
    if crashes is None:
        return progress
    # Hold off while a possible dependency is still starting or has only just become ready.
    others = [s for s in services if s is not progress and s.id not in revision.ready_ids]
    if any(s.state is ServiceState.READY for s in others) or is_any_unavailable(
        view, (s.id for s in others if s.state is ServiceState.STARTING)
    ):
        return progress
    return replace(
        progress,
        state=ServiceState.FAILED,
        message=f"its tasks keep failing: {crashes.error}",
        errors=_describe_errors(view, list_failures(view, revision, service)),
    )


def _judge_beside_rollout(
    view: View | Transaction, revision: StackRevision, progress: ServiceProgress, now_ns: int
) -> ServiceProgress:
    """Judge a service by its crashes while another service of the release is in its rollout."""
    if progress.state not in (ServiceState.READY, ServiceState.STARTING):
        return progress
    service = view.services.require(progress.id)
    if active_rollout(view, service.id) or not has_new_tasks(revision, service):
        return progress
    verdict = judge_crashes(view, revision, service, now_ns)
    if verdict.failure:
        errors = _describe_errors(view, list_failures(view, revision, service))
        return replace(progress, state=ServiceState.FAILED, message=verdict.failure, errors=errors)
    if verdict.inconclusive:
        message = f"holds the rollout back: {verdict.inconclusive}"
        return replace(progress, message=message, wake_ns=now_ns + SECOND_NS)
    return progress


def _assess_later_change(
    view: View | Transaction, revision: StackRevision, service: Service
) -> tuple[ServiceState, str] | None:
    """Assess a spec change made during the deploy, ignoring scaling and secret rotations."""
    status = service.update_status
    if status is not None and has_rollback_status(service):
        return ServiceState.FAILED, status.Message
    spec, baseline = with_network_names(view, service.spec), revision.baseline
    target = baseline if revision.state is DeployState.ROLLING_BACK else revision.snapshot
    if is_same_release(spec, target.services[spec.Name].spec):
        return None
    if spec.Name in baseline.services and is_same_release(spec, baseline.services[spec.Name].spec):
        return ServiceState.FAILED, "the service was changed back"
    return ServiceState.SUPERSEDED, "another command updated it"


def _get_rollout_state(rollout: Rollout) -> ServiceState:
    if rollout.state is RolloutState.PAUSED:
        return ServiceState.HALTED if is_halted(rollout) else ServiceState.PAUSED
    is_starting = rollout.state is RolloutState.STARTING
    return ServiceState.STARTING if is_starting else ServiceState.ROLLING_OUT


def _assess_tasks(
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
    slots = group_slots(view, service, now_ns).values()
    tasks = [task for slot in slots for task in slot if not is_outdated(view, service, task)]
    up_to_date = [
        slot[-1] for slot in slots if not any(is_outdated(view, service, t) for t in slot)
    ]
    failures = [t for t in list_failures(view, revision, service) if _is_current(view, service, t)]
    policy = update_policy(service.spec, is_rollback=revision.state is DeployState.ROLLING_BACK)
    started = [task for task in up_to_date if _has_succeeded(view, task, revision, now_ns)]
    if fault := find_readiness_failure(view, revision, service, [*failures, *tasks]):
        errors = _describe_errors(view, failures)
        return replace(
            progress, state=ServiceState.FAILED, message=sanitize_line(fault), errors=errors
        )
    crashes = list_new_crashes(revision, service, failures)
    monitor_ends_ns = [
        get_ready_ns(task) + get_probation_ns(task, crashes) + policy.monitor_ns
        for task in started
        if not task.ended_ns
    ]
    is_in_monitor_period = max(monitor_ends_ns, default=0) > now_ns
    if len(started) >= wanted and not is_in_monitor_period and not is_updating(service):
        return progress
    # Only first attempts count as progress, or a crash loop would extend the deadline forever.
    progress_times_ns = [
        max(get_ready_ns(t), t.ended_ns) for t in started if t.reload or not t.attempt
    ]
    grace_ns = max(policy.monitor_ns, policy.delay_ns)
    pending = _find_unplaced(view, service, tasks)
    wake_times_ns = [
        *monitor_ends_ns,
        *([pending.meta.updated_ns + SCHEDULING_TIMEOUT_NS] if pending else []),
    ]
    state, message = (
        _assess_attempts(view, service)
        or _find_blocker(view, revision, service, failures, pending, now_ns)
        or (
            ServiceState.STARTING,
            _describe_startup(
                service, tasks, len(started), wanted, _count_old_tasks(view, service)
            ),
        )
    )
    return replace(
        progress,
        state=state,
        message=sanitize_line(message),
        progress_ns=max(
            [progress.progress_ns, *(time_ns + grace_ns for time_ns in progress_times_ns)]
        ),
        wake_ns=min((time_ns for time_ns in wake_times_ns if time_ns > now_ns), default=0),
        errors=_describe_errors(view, failures),
    )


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
    revision: StackRevision,
    service: Service,
    failures: list[Task],
    pending: Task | None,
    now_ns: int,
) -> tuple[ServiceState, str] | None:
    """Return the state and reason if a service's tasks are failing or blocked, else None."""
    if service.job is None and service.update_status and is_update_paused(service):
        return ServiceState.FAILED, service.update_status.Message
    for task in failures:
        if is_finished(task, now_ns):
            return ServiceState.FAILED, f"a task failed: {get_error(task)}"
    if pending is not None and now_ns >= pending.meta.updated_ns + SCHEDULING_TIMEOUT_NS:
        return ServiceState.FAILED, pending.status.Err
    for task in failures:
        earlier = task.attempt if service.job is not None else task.consecutive_early_exits
        # Ignore crashes from before another service last became ready, since they may have been
        # caused by that service being unavailable.
        if earlier + 1 >= MAX_CRASHES and task.ended_ns > revision.progress_ns:
            return ServiceState.CRASHING, f"its tasks keep failing: {get_error(task)}"
    if dependencies := find_wait(view, service).reason:
        return ServiceState.WAITING, f"waits for {dependencies}"
    return None


def _count_old_tasks(view: View | Transaction, service: Service) -> int:
    """Return the number of tasks that are still running an outdated spec."""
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
    if task.job_iteration is not None or is_reloading(task):
        return False
    return is_target(task) and is_up(view.nodes.get(task.node_id))


def _has_failed_permanently(task: Task, now_ns: int) -> bool:
    return task.status.State is not TaskState.COMPLETE and is_finished(task, now_ns)


def _is_current(view: View | Transaction, service: Service, task: Task) -> bool:
    iteration = None if service.job is None else service.job.iteration
    return task.job_iteration == iteration and not is_outdated(view, service, task)


def list_failures(
    view: View | Transaction, revision: StackRevision, service: Service
) -> list[Task]:
    """Return the tasks that exited unexpectedly during the deploy, newest first."""
    failures = [
        task
        for task in view.tasks.by(service=service.id)
        if task.status.State in _EXITED_STATES
        and task.ended_ns >= revision.meta.created_ns
        and not (task.status.State is TaskState.COMPLETE and is_finished(task, task.ended_ns))
        and (not died_with_node(task) or (service.job and is_finished(task, task.ended_ns)))
    ]
    return sorted(failures, key=lambda task: -task.ended_ns)


def _find_unplaced(view: View | Transaction, service: Service, tasks: list[Task]) -> Task | None:
    """Return a task without a node, unless a stopping task may be about to make room for it."""
    pending = [t for t in tasks if t.status.State is TaskState.PENDING and t.status.Err]
    if not pending or _has_stopping_tasks(view, service):
        return None
    return min(pending, key=lambda task: task.meta.updated_ns)


def _has_stopping_tasks(view: View | Transaction, service: Service) -> bool:
    return any(
        (service.is_removed or task.desired_state > TaskState.COMPLETE)
        and TaskState.PENDING < task.status.State <= TaskState.RUNNING
        and is_up(view.nodes.get(task.node_id))
        for task in view.tasks.by(service=service.id)
    )


def _iter_stopping_services(
    view: View | Transaction, revision: StackRevision, now_ns: int
) -> Iterator[ServiceProgress]:
    """Yield the services that a rollback removes, while their tasks are still running."""
    for service in list_spared_services(view, revision, now_ns):
        message = "is removed once its new database is initialized"
        yield ServiceProgress(
            service.id,
            service.spec.Name,
            ServiceState.STOPPING,
            message,
            wake_ns=now_ns + SECOND_NS,
        )
    for service in filter(None, map(view.services.get, revision.created_ids)):
        if _has_stopping_tasks(view, service):
            yield ServiceProgress(service.id, service.spec.Name, ServiceState.STOPPING)


def _describe_errors(view: View | Transaction, failures: list[Task]) -> tuple[str, ...]:
    """Return one line for each distinct error."""
    by_error = {get_error(task): task for task in reversed(failures)}
    lines = [
        sanitize_line(f"{_describe_task(view, task)}: {error}") for error, task in by_error.items()
    ]
    return tuple(lines[-_MAX_ERRORS:])


def _describe_task(view: View | Transaction, task: Task) -> str:
    """Return a task's name, and its node if a full disk has left it without a container.

    The revision's `failed_tasks` name the node of a task that has a container.
    """
    if TaskReason.DISK_FULL in task.reasons and not get_container_id(task):
        return f"{task.name} on {get_node_name(view, task.node_id)}"
    return task.name


def get_error(task: Task) -> str:
    """Return the reason that a task ended."""
    if task.status.State is TaskState.COMPLETE:
        return "the container exited with 0"
    return task.status.Err or task.status.Message or task.status.State.value
