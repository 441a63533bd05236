"""Assess the progress of the services in a deploy."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from manager.orchestrator.core.crash_loops import MAX_CRASHES
from manager.orchestrator.core.dependencies import find_wait
from manager.orchestrator.core.immediate import has_rollback_status
from manager.releases.judge import Judgment, Ruling
from manager.releases.policies import BESIDE_CANARY, DEPLOY, Symptom
from manager.rollouts.core.evidence import judge_service
from manager.rollouts.core.release import has_new_tasks
from manager.rollouts.core.waits import describe_with_wait
from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.first_starts import list_spared_services
from manager.stacks.core.members import with_network_names
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.progress.failed_tasks import describe_errors, list_failures
from manager.stacks.progress.ports import list_port_faults
from manager.stacks.progress.restores import AwaitedDump, find_awaited_dump, list_awaited_dumps
from manager.stacks.progress.task_progress import assess_tasks, has_stopping_tasks, judge_probation
from manager.stacks.rules import read_revision_rules
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, WatchedService
from manager.state.queries.rollouts import active_rollout, awaits_dependency, describe, is_halted
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState, ServiceState
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS


def assess_services(
    view: View | Transaction, revision: StackRevision, now_ns: int
) -> list[ServiceProgress]:
    """Return the progress of each service that a deploy, or its rollback, has written."""
    services = [_assess_service(view, revision, watched, now_ns) for watched in revision.watched]
    if revision.state is DeployState.ROLLING_BACK:
        return [*services, *_iter_stopping_services(view, revision, now_ns)]
    services = [_judge_deploy(view, revision, s, services, now_ns) for s in services]
    if dumps := list_awaited_dumps(view, revision.created_ids, revision.meta.created_ns):
        services = [_await_restore(view, revision, s, dumps, now_ns) for s in services]
    if revision.judges_release and any(active_rollout(view, s.id) for s in services):
        services = [_judge_beside_rollout(view, revision, s, now_ns) for s in services]
    return services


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
        errors = describe_errors(view, list_failures(view, revision, service))
        return replace(progress, state=verdict[0], message=verdict[1], errors=errors)
    if watched.id in revision.ready_ids and not _is_on_probation(view, revision, service, now_ns):
        return progress
    rollout = view.rollouts.get(service.id)
    if rollout is not None:
        progress = replace(progress, progress_ns=rollout.since_ns)
    if rollout is not None and not rollout.is_finished:
        message = describe_with_wait(view, service, rollout)
        if not read_revision_rules(view, revision).numbers_rollouts_by_stack:
            # Label this as the service's revision, since the output also shows the stack's.
            revision_text = f"on revision {rollout.canary}"
            message = message.replace(revision_text, f"{revision_text} of the service", 1)
        return replace(progress, state=_get_rollout_state(rollout), message=message)
    return assess_tasks(view, revision, service, progress, now_ns)


def _is_on_probation(
    view: View | Transaction, revision: StackRevision, service: Service, now_ns: int
) -> bool:
    """Return whether a ready service has crashed, and must be assessed again.

    Each time restarts the deadline, so their number is limited. A rollout has its own policy.
    """
    crashes = judge_probation(view, revision, service, now_ns).failure
    return (
        crashes is not None
        and crashes.last_ns >= revision.progress_ns
        and crashes.count <= MAX_CRASHES
        and not any(active_rollout(view, watched.id) for watched in revision.watched)
    )


def _judge_deploy(
    view: View | Transaction,
    revision: StackRevision,
    progress: ServiceProgress,
    services: Sequence[ServiceProgress],
    now_ns: int,
) -> ServiceProgress:
    """Judge a service by its ports and its crash loops, even if it was ready earlier."""
    if progress.state not in (ServiceState.READY, ServiceState.STARTING):
        return progress
    service = view.services.require(progress.id)
    policy, ports = DEPLOY.without(Symptom.PROBATION), list_port_faults(view, revision, service)
    judgment = judge_service(view, revision, service, policy, now_ns, ports=ports)
    if judgment.symptom is Symptom.SLOW_LOOP and _may_lack_dependency(
        view, revision, service, services
    ):
        policy = policy.without(Symptom.SLOW_LOOP)
        judgment = judge_service(view, revision, service, policy, now_ns, ports=ports)
    if judgment.ruling is Ruling.HOLD:
        wake_ns = min(filter(None, (progress.wake_ns, judgment.until_ns)), default=0)
        return replace(
            progress, state=ServiceState.STARTING, message=judgment.message, wake_ns=wake_ns
        )
    return _apply_failure(view, revision, service, progress, judgment)


def _may_lack_dependency(
    view: View | Transaction,
    revision: StackRevision,
    service: Service,
    services: Sequence[ServiceProgress],
) -> bool:
    """Return whether a possible dependency is still starting, or has only just become ready."""
    others = [s for s in services if s.id != service.id and s.id not in revision.ready_ids]
    if find_wait(view, service).reason or any(s.state is ServiceState.READY for s in others):
        return True
    starting = (view.services.get(s.id) for s in others if s.state is ServiceState.STARTING)
    return any(
        other.job is not None
        or all(t.status.State is not TaskState.RUNNING for t in view.tasks.by(service=other.id))
        for other in filter(None, starting)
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
    judgment = judge_service(view, revision, service, BESIDE_CANARY, now_ns)
    if judgment.ruling is Ruling.HOLD:
        message = f"holds the rollout back: {judgment.message}"
        return replace(progress, message=message, wake_ns=now_ns + SECOND_NS)
    return _apply_failure(view, revision, service, progress, judgment)


def _apply_failure(
    view: View | Transaction,
    revision: StackRevision,
    service: Service,
    progress: ServiceProgress,
    judgment: Judgment,
) -> ServiceProgress:
    if judgment.ruling is not Ruling.FAIL:
        return progress
    errors = describe_errors(view, list_failures(view, revision, service))
    return replace(progress, state=ServiceState.FAILED, message=judgment.message, errors=errors)


def _assess_later_change(
    view: View | Transaction, revision: StackRevision, service: Service
) -> tuple[ServiceState, str] | None:
    """Assess a spec change made during the deploy, ignoring scaling and secret rotations."""
    spec, baseline = with_network_names(view, service.spec), revision.baseline
    is_rolling_back = revision.state is DeployState.ROLLING_BACK
    target = baseline if is_rolling_back else revision.snapshot
    is_target = is_same_release(spec, target.services[spec.Name].spec)
    status = service.update_status
    target_ids = list_secret_and_config_ids(target.services[spec.Name].spec.TaskTemplate)
    # A service that has only undone a failed rotation still follows the deploy, or its rollback.
    has_target_ids = list_secret_and_config_ids(spec.TaskTemplate) == target_ids
    follows = is_target and (is_rolling_back or has_target_ids)
    if status is not None and has_rollback_status(service) and not follows:
        return ServiceState.FAILED, status.Message
    if is_target:
        return None
    if spec.Name in baseline.services and is_same_release(spec, baseline.services[spec.Name].spec):
        # After an abort, the rest of a rotation replaces the service's status with its own.
        rollout = view.rollouts.get(service.id)
        is_aborted = rollout and rollout.state is RolloutState.ABORTED
        if rollout and is_aborted and rollout.since_ns >= revision.meta.created_ns:
            return ServiceState.FAILED, describe(rollout)
        return ServiceState.FAILED, "the service was changed back"
    return ServiceState.SUPERSEDED, "another command updated it"


def _get_rollout_state(rollout: Rollout) -> ServiceState:
    if rollout.state is RolloutState.PAUSED:
        return ServiceState.HALTED if is_halted(rollout) else ServiceState.PAUSED
    if awaits_dependency(rollout):
        return ServiceState.WAITING
    is_starting = rollout.state is RolloutState.STARTING
    return ServiceState.STARTING if is_starting else ServiceState.ROLLING_OUT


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
        if has_stopping_tasks(view, service):
            yield ServiceProgress(service.id, service.spec.Name, ServiceState.STOPPING)
