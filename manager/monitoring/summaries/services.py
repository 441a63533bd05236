"""List services and stacks as compact summary rows, with search and pagination."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from msgspec.structs import replace

from manager.gateway.core.addresses import list_addresses
from manager.monitoring.summaries.batching import iter_timed_batches, render_page, select_by_name
from manager.monitoring.summaries.jobs import summarize_job
from manager.orchestrator.core.defaults import get_service_policy
from manager.orchestrator.core.overlap import starts_first_by_default, with_safe_order
from manager.reporting.search import SummaryQuery, get_image_name
from manager.routing.env import ClusterEnv
from manager.services.queries import get_mode_name
from manager.stacks.environment_status import render_environment
from manager.stacks.status import require_revisions, to_history_entry
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.images import get_image
from manager.state.queries.previews import list_previews
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import is_halted, is_latest_update
from manager.state.queries.stacks import find_latest, list_services
from manager.state.refs import resolve_service
from manager.tasks.core.index import TaskIndex
from manager.tasks.index_cache import TaskIndexCache
from skep.api.labels.http import http_settings
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.summaries import ServiceSummary, StackSummary, SummaryPage
from skep.api.types.services import UpdateConfig, UpdateOrder
from skep.process.times import to_api_time


async def summarize_services(
    env: ClusterEnv, cache: TaskIndexCache, query: SummaryQuery, stack: str = ""
) -> SummaryPage[ServiceSummary]:
    """Return a page of services. Errors: NoSuchService, AmbiguousRef."""

    def matches(service: Service) -> bool:
        spec = service.spec
        matches_search = query.matches(spec.Name, get_image_name(spec.TaskTemplate))
        return matches_search and not service.is_removed

    async with cache.open(env.store) as (view, index):
        candidates = find_services(view, query.ref, stack)
        services = await select_by_name(candidates, matches, lambda service: service.spec.Name)
        now_ns = env.store.now_ns()

        def render(service: Service) -> ServiceSummary:
            row = _render_service(view, index, now_ns, service)
            return replace(row, UpdatePolicy=_render_policy(view, service)) if query.ref else row

        return await render_page(query.select_page(services), len(services), render)


async def summarize_stacks(
    env: ClusterEnv, cache: TaskIndexCache, query: SummaryQuery
) -> SummaryPage[StackSummary]:
    """Return a page of the previews and the stacks that have services. Errors: NoSuchStack."""
    async with cache.open(env.store) as (view, index):
        names: set[str] = set()
        if query.ref:
            require_revisions(view, query.ref)
            names.add(query.ref)
        else:
            names.update(list_previews(view))
            async for batch in iter_timed_batches(view.services.by(label=NAMESPACE_LABEL)):
                names.update(s.spec.Labels[NAMESPACE_LABEL] for s in batch if not s.is_removed)
        stacks = await select_by_name(sorted(names), query.matches, str)
        render = partial(_render_stack, view, index)
        return await render_page(query.select_page(stacks), len(stacks), render)


def find_services(view: View, ref: str, stack: str) -> Iterable[Service]:
    """Return the services that match `ref` and `stack`. An empty filter matches all services."""
    if ref:
        service = resolve_service(view.services, ref)
        return [service] if stack in ("", service.spec.Labels.get(NAMESPACE_LABEL)) else []
    return view.services.by(label=f"{NAMESPACE_LABEL}={stack}") if stack else view.services


def _render_service(view: View, index: TaskIndex, now_ns: int, service: Service) -> ServiceSummary:
    running, desired = index.count_tasks([service])
    tasks = index.get(service.id)
    revisions, rollout = revisions_of(view, service.id), view.rollouts.get(service.id)
    node_ids = (view.tasks.require(task.id).node_id for task in tasks.current if task.is_running)
    return ServiceSummary(
        ID=service.id,
        Name=service.spec.Name,
        Stack=get_owner(service),
        Image=get_image(service.spec.TaskTemplate),
        Mode=get_mode_name(service.spec.Mode),
        RunningTasks=running,
        DesiredTasks=desired,
        Revision=revisions[-1].number if revisions else 1,
        UpdateState="" if service.update_status is None else service.update_status.State,
        RolloutState=rollout.state if rollout and is_latest_update(service, rollout) else "",
        IsHalted=rollout is not None and is_halted(rollout),
        UpdatedAt=to_api_time(service.meta.updated_ns),
        IsHttp=http_settings(service.spec.Labels) is not None,
        Addresses=list_addresses(view, service, node_ids),
        Restarts=tasks.restart_count,
        Job=summarize_job(view, service, now_ns),
    )


def _render_policy(view: View, service: Service) -> UpdateConfig:
    state = view.unfiltered  # the order depends on all services that write to its volumes
    policy = get_service_policy(
        with_safe_order(state, service),
        is_rollback=False,
        defaults_to_start_first=starts_first_by_default(state, service),
    )
    return UpdateConfig(
        Parallelism=policy.parallelism,
        Delay=policy.delay_ns,
        FailureAction=policy.action.value,
        Monitor=policy.monitor_ns,
        MaxFailureRatio=policy.max_failure_ratio,
        Order=(UpdateOrder.START_FIRST if policy.is_start_first else UpdateOrder.STOP_FIRST).value,
    )


def _render_stack(view: View, index: TaskIndex, stack: str) -> StackSummary:
    services, revision = list_services(view, stack), find_latest(view, stack)
    running, desired = index.count_tasks_without_surplus(services)
    return StackSummary(
        Name=stack,
        Services=len(services),
        RunningTasks=running,
        DesiredTasks=desired,
        Revision=None if revision is None else to_history_entry(revision),
        Environment=render_environment(view, stack),
    )
