"""List and inspect services."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from manager.routing.env import ClusterEnv
from manager.services.render import compute_service_status, to_api
from manager.state.core.query import View
from manager.state.core.tables import SERVICES
from manager.state.object_filters import NameFilters
from manager.state.objects.service import Service as StoredService
from manager.state.paging import select_rows
from manager.state.queries.task_summaries import TaskSummaries
from manager.state.refs import resolve_service
from skep.api.filters import Filters
from skep.api.paging import Page, PageRequest
from skep.api.types.services import Service, ServiceMode, ServiceStatus
from skep.api.types.tasks import RuntimeType
from skep.process.time_slice import TimeSlice

_TASKS_PER_STEP = 1000


async def list_services(
    env: ClusterEnv, filters: Filters, request: PageRequest, *, with_status: bool
) -> Page[Service]:
    """Return the matching services; `with_status` adds their task counts.

    Errors:  InvalidFilter.
    """
    name_filters = NameFilters(filters, extra_filters=("mode", "runtime"))
    modes = filters.get("mode", ())
    runtimes = filters.get("runtime", ()) or (RuntimeType.CONTAINER.value,)
    view, now_ns = env.store.view(), env.store.now_ns()

    def matches(service: StoredService) -> bool:
        return (
            not service.is_removed
            and name_filters.matches(service.id, service.spec.Name, service.spec.Labels)
            and (not modes or get_mode_name(service.spec.Mode) in modes)
            and (service.spec.TaskTemplate.Runtime or RuntimeType.CONTAINER) in runtimes
        )

    page = await select_rows(view, SERVICES, matches, request)
    statuses = await _compute_statuses(view, page.items) if with_status else {}

    def render(service: StoredService) -> Service:
        return to_api(service, view.unfiltered.networks, now_ns, status=statuses.get(service.id))

    return page.render(render)


async def _compute_statuses(
    view: View, services: Iterable[StoredService]
) -> dict[str, ServiceStatus]:
    summaries, time_slice, statuses = TaskSummaries(view), TimeSlice(), {}
    for service in services:
        if (status := summaries.get("status", service)) is None:
            status = await _count_tasks(view, service, time_slice)
            summaries.put("status", service, status)
        statuses[service.id] = status
    return statuses


async def _count_tasks(view: View, service: StoredService, time_slice: TimeSlice) -> ServiceStatus:
    """Return a service's status, adding up its tasks in steps."""
    tasks = map(view.tasks.require, view.tasks.list_ids(service=service.id))
    total = empty = compute_service_status(service, (), view.nodes)
    while step := list(islice(tasks, _TASKS_PER_STEP)):
        status = compute_service_status(service, step, view.nodes)
        total = ServiceStatus(
            RunningTasks=total.RunningTasks + status.RunningTasks,
            # The replicas of the spec are in every step's status.
            DesiredTasks=total.DesiredTasks + status.DesiredTasks - empty.DesiredTasks,
            CompletedTasks=total.CompletedTasks + status.CompletedTasks,
        )
        await time_slice.yield_if_over()
    return total


def get_mode_name(mode: ServiceMode) -> str:
    """Return the name of a service mode, as used in the `mode` filter."""
    if mode.Global is not None:
        return "global"
    if mode.ReplicatedJob is not None:
        return "replicated-job"
    return "replicated" if mode.GlobalJob is None else "global-job"


async def inspect_service(env: ClusterEnv, ref: str, *, insert_defaults: bool) -> Service:
    """Return the service with this id, name or id prefix. Errors: NoSuchService, AmbiguousRef."""
    view = env.store.view()
    service = resolve_service(view.services, ref)
    return to_api(
        service, view.unfiltered.networks, env.store.now_ns(), insert_defaults=insert_defaults
    )
