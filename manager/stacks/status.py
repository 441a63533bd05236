"""List stacks, and show a stack's progress and history."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from msgspec import UNSET
from msgspec.structs import replace

from manager.raft.proposals import NotLeader
from manager.rollouts.core.waits import describe_progress
from manager.rollouts.env import RolloutsEnv
from manager.routing.env import ClusterEnv
from manager.services.core.spec_diff import diff_revisions
from manager.services.queries import compute_service_status
from manager.stacks.core.hotfix import list_written_services
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.environment_status import render_environment
from manager.stacks.machine import advance
from manager.stacks.progress.availability import is_down, list_completed_tasks
from manager.stacks.progress.ports import describe_unproven
from manager.stacks.progress.requests import assess_requests
from manager.stacks.rules import read_revision_rules
from manager.stacks.steps.table import assess_deploy
from manager.stacks.steps.upgrades import find_upgrade
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision, WatchPeriod
from manager.state.queries.database_settings import (
    describe_unapplied_settings,
    describe_unchecked_settings,
)
from manager.state.queries.lost_labels import list_lost_endpoints
from manager.state.queries.previews import list_previews
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import (
    NoSuchStack,
    find_latest,
    get_defaults,
    list_revisions,
    list_services,
)
from manager.tasks.index_cache import TaskIndexCache
from skep.api.errors import NotFound
from skep.api.types.deploys.revisions import RevisionDiff
from skep.api.types.deploys.stacks import (
    NAMESPACE_LABEL,
    DeployPhase,
    DeployState,
    ServiceState,
    StackErrors,
    StackHistoryEntry,
    StackServiceStatus,
    StackStatus,
    WatchStatus,
)
from skep.process.times import to_api_time

_ROLLOUT_STATES = (ServiceState.STARTING, ServiceState.ROLLING_OUT, ServiceState.PAUSED)
_FAILED_STATES = (DeployState.ROLLED_BACK, DeployState.ROLLBACK_FAILED)


def compare_stack_revisions(env: ClusterEnv, stack: str, old: int, new: int) -> RevisionDiff:
    """Compare two stack revisions. Failed deploys have no specs to compare. Errors: NotFound."""
    revisions = {
        revision.number: {name: saved.spec for name, saved in revision.snapshot.services.items()}
        for revision in require_revisions(env.store.view(), stack)
        if revision.snapshot.services
    }
    return diff_revisions(f"stack {stack}", revisions, old, new)


_TaskCounts = Mapping[str, tuple[int, int]]
"""Precomputed (running, desired) task counts by service id. Missing services are counted later."""


def list_stacks(env: ClusterEnv) -> list[StackStatus]:
    """Return the previews, and the stacks that have services, whichever command deployed them."""
    view = env.store.view()
    now_ns = env.store.now_ns()
    services = view.services.by(label=NAMESPACE_LABEL)
    stacks = {s.spec.Labels[NAMESPACE_LABEL] for s in services if not s.is_removed}
    # Include first deploys, which have no services yet while their images are being pulled.
    stacks.update(r.stack for r in view.stack_revisions if r.has_pending_writes)
    stacks.update(list_previews(view))
    return [
        _describe(view, now_ns, stack, find_latest(view, stack), {}) for stack in sorted(stacks)
    ]


def inspect_stack(env: ClusterEnv, stack: str, number: int = 0) -> StackStatus:
    """Return a stack's services and its revision `number` (0 for the newest). Errors: NotFound."""
    return _inspect(env.store.view(), env.store.now_ns(), stack, number, {})


async def report_stack(
    env: ClusterEnv, stack: str, number: int, indexes: TaskIndexCache
) -> StackStatus:
    """Like `inspect_stack`, but run in a thread, and use indexed task counts if available."""
    view, counts = env.store.view(), {}
    if await indexes.try_update(env.store):
        async with indexes.open(env.store) as (view, index):
            counts = {s.id: index.count_tasks([s]) for s in list_services(view, stack)}
    return await asyncio.to_thread(_inspect, view, env.store.now_ns(), stack, number, counts)


def _inspect(view: View, now_ns: int, stack: str, number: int, counts: _TaskCounts) -> StackStatus:
    revisions = require_revisions(view, stack)
    revision = next((r for r in reversed(revisions) if number in (0, r.number)), None)
    if revision is None and number:
        raise NotFound(f"stack {stack} has no revision {number}")
    status = _describe(view, now_ns, stack, revision, counts)
    if revision is not None and revision.state is DeployState.DEPLOYED:
        status = replace(status, Services=[_add_doubts(view, s) for s in status.Services])
    if revision is not None:
        status = _mark_outages(view, status, revision, now_ns)
    if revisions and revision is revisions[-1]:
        status = replace(status, LostEndpoints=list_lost_endpoints(view, stack) or UNSET)
    return status if revision is None else replace(status, FailedTasks=revision.failed_tasks)


def _add_doubts(view: View, status: StackServiceStatus) -> StackServiceStatus:
    service = view.services.find(name=status.Name)
    if service is None or service.is_removed:
        return status
    settings = describe_unapplied_settings(view, service)
    settings = settings or describe_unchecked_settings(view, service)
    return replace(status, Unproven=describe_unproven(view, service), Settings=settings or UNSET)


def _mark_outages(
    view: View, status: StackStatus, revision: StackRevision, now_ns: int
) -> StackStatus:
    """Set `IsDown` for the revision's services, except those that a deploy still works on.

    An earlier revision counts too, since a queued deploy may start while its client still waits.
    """
    rules = read_revision_rules(view, revision)
    is_settled = revision.state in (DeployState.DEPLOYED, DeployState.PAUSED)
    if is_settled and rules.reports_unchanged_outages:
        names = {s.Name for s in status.Services if s.State in (None, ServiceState.READY)}
        names &= revision.snapshot.services.keys()
    elif revision.state in _FAILED_STATES and rules.reports_outages_after_failures:
        names = {service.Name for service in status.Services}
    else:
        return status
    if (latest := find_latest(view, status.Name)) and latest.number != revision.number:
        names.difference_update(() if latest.state.is_final else list_written_services(latest))
    down = {
        service.spec.Name
        for service in list_services(view, status.Name)
        if service.spec.Name in names and is_down(view, service, now_ns)
    }
    services = [replace(s, IsDown=True) if s.Name in down else s for s in status.Services]
    return replace(status, Services=services)


def inspect_errors(env: RolloutsEnv, stack: str) -> StackErrors:
    """Return a stack's services whose requests fail. Errors: NoSuchStack, NotLeader."""
    if (verdicts := env.traffic_verdicts()) is None:
        raise NotLeader
    require_revisions(view := env.store.view(), stack)
    return assess_requests(view, stack, verdicts, env.store.now_ns())


def list_history(env: ClusterEnv, stack: str) -> list[StackHistoryEntry]:
    """Return a stack's revisions, newest first. Errors: NoSuchStack."""
    revisions = require_revisions(env.store.view(), stack)
    return [to_history_entry(revision) for revision in reversed(revisions)]


def require_revisions(view: View, stack: str) -> list[StackRevision]:
    """Return a stack's revisions, oldest first. Errors: NoSuchStack."""
    revisions = list_revisions(view, stack)
    if not revisions and not list_services(view, stack):
        raise NoSuchStack(stack)
    return revisions


def _describe(
    view: View, now_ns: int, stack: str, revision: StackRevision | None, counts: _TaskCounts
) -> StackStatus:
    progress = [] if revision is None else assess_deploy(view, revision, now_ns)
    if revision is not None and revision.state is DeployState.PAUSED:
        # The stored state is stale right after a promotion, so check whether the pause has ended.
        advanced, _ = advance(revision, progress, now_ns)
        if advanced.state is not DeployState.PAUSED:
            revision = replace(revision, state=DeployState.DEPLOYING, reason="")
    by_id = {service.id: service for service in progress}
    services = {service.id: service for service in list_services(view, stack)}
    services |= {service.id: service for service in filter(None, map(view.services.get, by_id))}
    described = [
        _describe_service(view, s, by_id.get(s.id), counts, now_ns) for s in services.values()
    ]
    if revision is not None:
        described = [_with_upgrade(view, revision, service) for service in described]
        described += [
            _describe_new_service(revision, p)
            for p in progress
            if not p.id and p.name in revision.snapshot.services
        ]
    return StackStatus(
        Name=stack,
        Revision=None if revision is None else to_history_entry(revision),
        Services=described,
        Defaults=get_defaults(view, stack) if revision is None else revision.defaults,
        Environment=render_environment(view, stack),
    )


def _describe_service(
    view: View, service: Service, progress: ServiceProgress | None, counts: _TaskCounts, now_ns: int
) -> StackServiceStatus:
    running, desired = counts.get(service.id) or _count_tasks(view, service)
    container = service.spec.TaskTemplate.ContainerSpec
    message = "" if progress is None else progress.message
    # A deploy does not assess a ready service again, although its node may have failed since.
    is_ready = progress is not None and progress.state is ServiceState.READY
    if is_ready and desired and not running and not list_completed_tasks(view, service, now_ns):
        message = message or "no task is running"
    is_awaited = progress is not None and progress.state in _ROLLOUT_STATES
    rollout = active_rollout(view, service.id) if is_awaited else None
    return StackServiceStatus(
        Name=service.spec.Name,
        Image="" if container is None else container.Image,
        RunningTasks=running,
        DesiredTasks=desired,
        State=None if progress is None else progress.state,
        Message=message,
        Rollout=describe_progress(view, service, rollout, now_ns) if rollout else UNSET,
    )


def _with_upgrade(
    view: View, revision: StackRevision, service: StackServiceStatus
) -> StackServiceStatus:
    operation = find_upgrade(view, revision, service.Name)
    if operation is None or (upgrade := operation.upgrade) is None:
        return service
    stored = view.services.get(upgrade.new.id)
    is_upgraded = stored is not None and stored.spec == upgrade.new.spec != upgrade.old.spec
    return replace(service, Notes=operation.notes, IsUpgraded=is_upgraded)


def _describe_new_service(revision: StackRevision, progress: ServiceProgress) -> StackServiceStatus:
    """Describe a service that a later step will create."""
    container = revision.snapshot.services[progress.name].spec.TaskTemplate.ContainerSpec
    return StackServiceStatus(
        Name=progress.name,
        Image="" if container is None else container.Image,
        RunningTasks=0,
        DesiredTasks=0,
        State=progress.state,
        Message=progress.message,
    )


def _count_tasks(view: View, service: Service) -> tuple[int, int]:
    status = compute_service_status(service, view.tasks.by(service=service.id), view.nodes)
    return status.RunningTasks, status.DesiredTasks if service.job is None else status.RunningTasks


def to_history_entry(revision: StackRevision) -> StackHistoryEntry:
    """Return a revision in its API form."""
    step = revision.step or next(iter(revision.next_steps), None)
    is_in_data_phase = step is not None and step.phase is DeployPhase.DATA
    return StackHistoryEntry(
        Number=revision.number,
        State=revision.state,
        Reason=revision.reason,
        Summary=revision.summary,
        Author=revision.author,
        CreatedAt=to_api_time(revision.meta.created_ns),
        EndedAt=to_api_time(revision.progress_ns) if revision.state.is_final else None,
        Errors=revision.errors,
        Message=revision.message,
        Commit=revision.commit,
        Defaults=revision.defaults,
        Images={
            name: container.Image
            for name, saved in revision.snapshot.services.items()
            if (container := saved.spec.TaskTemplate.ContainerSpec)
        },
        IsInDataPhase=is_in_data_phase or UNSET,
        Phase=None if step is None or is_in_data_phase else step.phase,
        Watch=None if revision.watch is None else _to_watch_status(revision.watch),
    )


def _to_watch_status(watch: WatchPeriod) -> WatchStatus:
    return WatchStatus(
        State=watch.state,
        StartedAt=to_api_time(watch.started_ns),
        EndsAt=to_api_time(watch.ends_ns),
        Reason=watch.reason,
    )
