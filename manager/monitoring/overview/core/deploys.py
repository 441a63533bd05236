"""Report service updates, rollouts and stack deploys as findings of `skep status`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from manager.orchestrator.core.blocked_update import get_blocked_reason, list_waits
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.immediate import has_rollback_status
from manager.orchestrator.core.updater import PAUSED_STATES
from manager.reporting.finding import (
    FindingSubject,
    is_recent,
    join_escaped_names,
    join_names,
    suggest_ps_command,
)
from manager.rollouts.core.waits import describe_wait
from manager.secrets.core.failed_versions import has_failed_with
from manager.stacks.core.members import is_server
from manager.state.core.query import View
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, StackSnapshot, WatchPeriod
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.lost_labels import (
    find_lost_labels,
    get_deployed_snapshot,
    list_lost_endpoints,
)
from manager.state.queries.releases import name_deploy
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import (
    describe,
    describe_for_user,
    is_halted,
    is_latest_update,
    is_paused_manually,
)
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_kind_name,
)
from manager.state.queries.stacks import find_latest, keeps_old_behavior, list_services
from skep.api.behavior_changes.v0_6 import (
    FAILED_FIRST_DEPLOYS,
    FAILED_ROTATIONS,
    ONE_ROLLBACK_WARNING,
)
from skep.api.labels.registry import find_label
from skep.api.reasons.updates import (
    DeployReason,
    UpdateReason,
    parse_deploy_reason,
    parse_update_message,
)
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState, WatchState
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.services import UpdateState, UpdateStatus
from skep.process.times import format_whole_seconds, from_api_time

_ROLLBACK_REASONS: Final = ("rolling-back", "update-rolled-back", "rollout-aborted")


def check_update(view: View, service: Service, now_ns: int) -> Iterator[Finding]:
    """Report a service's rollout or update, if it is in progress or has failed."""
    if _is_undone_by_deploy(view, service):
        return  # the stack's finding has the same cause
    yield from (findings := [*_check_latest_change(view, service, now_ns)])
    if not any(finding.Reason in _ROLLBACK_REASONS for finding in findings):
        yield from _check_rotations(view, service, now_ns)


def _check_rotations(view: View, service: Service, now_ns: int) -> Iterator[Finding]:
    """Report the undone rotations, which another change's update or rollout does not show."""
    subject = FindingSubject("service", service.spec.Name)
    for version in find_newest_versions(view, service.spec.TaskTemplate).values():
        if (
            is_recent(get_current_since_ns(version), now_ns)
            and not keeps_old_behavior(view, service.spec, FAILED_ROTATIONS)
            and has_failed_with(view, service, version.id, now_ns)
        ):
            kind, name = get_kind_name(version), version.spec.Name
            message = f"the rotation of {kind} {name} was rolled back in this service"
            command = suggest_ps_command(service.spec)
            yield subject.report(Level.WARNING, "update-rolled-back", message, command)


def _check_latest_change(view: View, service: Service, now_ns: int) -> Iterator[Finding]:
    name, status = service.spec.Name, service.update_status
    subject, rollout = FindingSubject("service", name), view.rollouts.get(service.id)
    if rollout is not None and is_latest_update(service, rollout):
        if not rollout.is_finished:
            yield _report_rollout(view, service, rollout)
        elif rollout.state is RolloutState.ABORTED and is_recent(rollout.since_ns, now_ns):
            command = f"skep rollout status {name}"
            yield subject.report(Level.WARNING, "rollout-aborted", describe(rollout), command)
    elif status is not None and service.job is None:
        yield from _check_update_status(service, status, now_ns)


def _is_undone_by_deploy(view: View, service: Service) -> bool:
    """Return whether a service's completed rollback is part of its stack's failed deploy."""
    status, stack = service.update_status, service.spec.Labels.get(NAMESPACE_LABEL)
    if not (stack and status and status.CompletedAt and has_rollback_status(service)):
        return False
    revision = find_latest(view, stack)
    if revision is None or is_change_disabled(view, ONE_ROLLBACK_WARNING):
        return False
    ended_ns = from_api_time(status.CompletedAt)
    undone = revisions_of(view, service.id)[-2:-1]
    return any(change.meta.created_ns >= revision.meta.created_ns for change in undone) and (
        revision.state is DeployState.ROLLING_BACK
        or (revision.state is DeployState.ROLLED_BACK and ended_ns <= revision.progress_ns)
    )


def _check_update_status(service: Service, status: UpdateStatus, now_ns: int) -> Iterator[Finding]:
    subject = FindingSubject("service", service.spec.Name)
    ps_command = suggest_ps_command(service.spec)
    waits = list_waits(status)
    if UpdateReason.BLOCKED in waits:
        message = f"the update is blocked: {get_blocked_reason(status)}"
        command = f"docker service update --update-order stop-first {subject.name}"
        command = ps_command if UpdateReason.STRANDED in waits else command
        yield subject.report(Level.ERROR, "update-blocked", message, command)
    elif UpdateReason.TASK_WAITS in waits:
        yield subject.report(Level.WARNING, "update-waiting", status.Message, ps_command)
    elif status.State == UpdateState.UPDATING:
        yield subject.report(Level.PROGRESS, "updating", status.Message, ps_command)
    elif status.State == UpdateState.ROLLBACK_STARTED:
        yield subject.report(Level.PROGRESS, "rolling-back", status.Message, ps_command)
    elif status.State in PAUSED_STATES and not status.CompletedAt:
        yield subject.report(Level.ERROR, "update-paused", status.Message, ps_command)
    elif (
        status.State == UpdateState.ROLLBACK_COMPLETED
        and is_recent(from_api_time(status.CompletedAt or ""), now_ns)
        and UpdateReason.ROLLED_BACK_ON_REQUEST not in parse_update_message(status.Message)
    ):
        message = f"the last update was rolled back: {status.Message}"
        command = f"skep service history {subject.name}"
        yield subject.report(Level.WARNING, "update-rolled-back", message, command)


def _report_rollout(view: View, service: Service, rollout: Rollout) -> Finding:
    message, name = f"rollout at {describe_for_user(view, service, rollout)}", service.spec.Name
    subject = FindingSubject("service", name)
    if wait := describe_wait(view, service, rollout):
        command = suggest_ps_command(service.spec)
        return subject.report(Level.WARNING, "update-waiting", message + wait, command)
    if is_halted(rollout):
        return subject.report(Level.ERROR, "rollout-halted", message, f"skep rollout status {name}")
    if rollout.state is RolloutState.PAUSED:
        command = f"skep rollout {'resume' if is_paused_manually(rollout) else 'promote'} {name}"
        return subject.report(Level.WAITING, "rollout-paused", message, command)
    command = f"skep rollout status --watch {name}"
    return subject.report(Level.PROGRESS, "rolling-out", message, command)


def check_stacks(view: View, now_ns: int) -> Iterator[Finding]:
    """Report each stack whose last deploy is in progress, has failed, or is partly undone."""
    revisions = sorted(view.stack_revisions.scan(), key=lambda revision: revision.number)
    for revision in {revision.stack: revision for revision in revisions}.values():
        if (finding := _report_deploy(view, revision, now_ns)) is not None:
            yield finding
        deployed = get_deployed_snapshot(view, revision.stack)
        services = list_services(view, revision.stack)
        yield from _check_lost_endpoints(view, revision.stack)
        yield from _check_lost_labels(deployed, services, now_ns)
        yield from _check_removed_dependencies(view, revision.stack, deployed, services)


def _check_lost_endpoints(view: View, stack: str) -> Iterator[Finding]:
    """Report the endpoints that a stack's users have lost. Only a deploy says that it is meant."""
    if lost := list_lost_endpoints(view, stack):
        message = f"it no longer serves {join_names(lost)}: the change was made outside a deploy"
        remedy = "Deploy again; if the change is intended, first make it in the stack's file too"
        subject = FindingSubject("stack", stack)
        yield subject.report(Level.ERROR, "endpoints-lost", message, "skep deploy", remedy)


def _check_lost_labels(
    deployed: StackSnapshot, services: Sequence[Service], now_ns: int
) -> Iterator[Finding]:
    """Report the features whose labels are lost. It may be meant, so the warning expires."""
    for service in services:
        if not is_recent(service.meta.updated_ns, now_ns):
            continue
        name, lost = service.spec.Name, find_lost_labels(deployed, service.spec)
        if not (
            keys := [key for key in lost if (label := find_label(key)) and not label.is_tuning]
        ):
            continue
        message = f"an update outside a deploy has removed {join_escaped_names(keys)}"
        remedy = "If that is not intended, deploy again; `docker stack deploy` ignores `x-skep`"
        subject = FindingSubject("service", name)
        yield subject.report(Level.WARNING, "labels-lost", message, "skep deploy", remedy)


def _check_removed_dependencies(
    view: View, stack: str, deployed: StackSnapshot, services: Sequence[Service]
) -> Iterator[Finding]:
    """Report the services that need a deployed server which is gone. Other removals are meant."""
    removed = {name for name, saved in deployed.services.items() if is_server(saved.spec)}
    removed -= {service.spec.Name for service in services}
    for spec in (service.spec for service in services if removed and is_server(service.spec)):
        missing = [
            name
            for dependency in parse_dependencies(spec)
            if find_service(view, spec, dependency.name) is None
            for name in removed & {dependency.name, f"{stack}_{dependency.name}"}
        ]
        if missing:
            message = f"it depends on {join_names(missing)}, which was removed outside a deploy"
            subject = FindingSubject("service", spec.Name)
            yield subject.report(Level.WARNING, "dependency-removed", message, "skep deploy")


def _report_deploy(view: View, revision: StackRevision, now_ns: int) -> Finding | None:
    match revision.state:
        case DeployState.DEPLOYING:
            level, reason, text = Level.PROGRESS, "deploying", "is being deployed"
        case DeployState.ROLLING_BACK:
            level, reason, text = Level.PROGRESS, "rolling-back", "is being rolled back"
        case DeployState.PAUSED:
            level, reason, text = Level.WAITING, "deploy-paused", "is paused"
        case DeployState.ROLLBACK_FAILED:
            level, reason, text = Level.ERROR, "rollback-failed", "failed, and so did its rollback"
        case DeployState.ROLLED_BACK if is_recent(revision.progress_ns, now_ns):
            level = Level.ERROR if _has_failed_to_create(view, revision) else Level.WARNING
            reason, text = "deploy-rolled-back", "was rolled back"
        case DeployState.DEPLOYED if revision.watch is not None:
            return _report_watch(revision, revision.watch, now_ns)
        case _:
            return None
    message = f"{name_deploy(revision)} {text}"
    message += f" (phase {revision.step.phase})" if revision.step else ""
    message += f": {revision.reason}" if revision.reason else ""
    if revision.state is DeployState.ROLLBACK_FAILED:
        message += "; once the cause is fixed, deploy or roll back again"
    elif level is Level.ERROR:
        message += f"; nothing runs, so deploy again, or run `skep stack rm {revision.stack}`"
    command = f"skep stack status {'--watch ' if level is Level.PROGRESS else ''}{revision.stack}"
    return FindingSubject("stack", revision.stack).report(level, reason, message, command)


def _has_failed_to_create(view: View, revision: StackRevision) -> bool:
    """Return whether a rollback that no user asked for has left a permanent stack empty."""
    return not (
        list_services(view, revision.stack)
        or revision.preview
        or DeployReason.ABORTED in parse_deploy_reason(revision.reason)
        or is_change_disabled(view, FAILED_FIRST_DEPLOYS)
    )


def _report_watch(revision: StackRevision, watch: WatchPeriod, now_ns: int) -> Finding | None:
    subject, title = FindingSubject("stack", revision.stack), name_deploy(revision)
    if watch.state is WatchState.WATCHING:
        end = format_whole_seconds(watch.ends_ns)
        message = f"{title} is deployed, and is rolled back if it fails before {end}"
        command = f"skep stack status --until-stable {revision.stack}"
        return subject.report(Level.PROGRESS, "watching", message, command)
    if watch.state is WatchState.FAILED and is_recent(watch.ends_ns, now_ns):
        message = f"{title} failed after its deploy: {watch.reason}"
        command = f"skep stack status {revision.stack}"
        return subject.report(Level.WARNING, "release-failed", message, command)
    return None
