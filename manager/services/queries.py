"""List and inspect services, and convert them to their API form."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice

from msgspec import UNSET
from msgspec.structs import replace

from manager.allocator.core.networks import is_address_visible
from manager.orchestrator.core.cron_schedule import find_next_run_ns
from manager.routing.env import ClusterEnv
from manager.state.core.query import Rows, View
from manager.state.core.service_spec import with_defaults
from manager.state.core.tables import SERVICES
from manager.state.listing import NameFilters, select_rows
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service as StoredService
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.task_state import counts_as_desired, counts_as_running
from manager.state.queries.task_summaries import TaskSummaries
from manager.state.refs import resolve_service
from skep.api.filters import Filters
from skep.api.paging import Page, PageRequest
from skep.api.types.cluster_networks import EndpointSpec
from skep.api.types.objects import ObjectVersion
from skep.api.types.services import JobStatus, Service, ServiceMode, ServiceStatus
from skep.api.types.tasks import RuntimeType, TaskState
from skep.process.time_slice import TimeSlice
from skep.process.times import to_api_time

_TASKS_PER_STEP = 1000


def to_api(
    service: StoredService,
    networks: Rows[Network],
    now_ns: int,
    *,
    insert_defaults: bool = False,
    status: ServiceStatus | None = None,
) -> Service:
    """Convert a stored service to its API form; `insert_defaults` fills in missing values."""
    spec, endpoint = service.spec, service.endpoint
    visible_vips = [
        vip
        for vip in endpoint.VirtualIPs
        if is_address_visible(networks.get(vip.NetworkID), vip.Addr)
    ]
    endpoint = replace(endpoint, VirtualIPs=visible_vips)
    if insert_defaults:
        spec = with_defaults(spec)
        endpoint = replace(endpoint, Spec=spec.EndpointSpec or EndpointSpec())
    job_status = None
    if (job := service.job) is not None:
        next_ns = find_next_run_ns(service, now_ns)
        job_status = JobStatus(
            JobIteration=ObjectVersion(Index=job.iteration),
            LastExecution=to_api_time(job.started_ns),
            NextExecution=to_api_time(next_ns) if next_ns else UNSET,
        )
    return Service(
        ID=service.id,
        Version=ObjectVersion(Index=service.meta.version_index),
        CreatedAt=to_api_time(service.meta.created_ns),
        UpdatedAt=to_api_time(service.meta.updated_ns),
        Spec=spec,
        PreviousSpec=service.previous_spec,
        Endpoint=endpoint,
        UpdateStatus=service.update_status,
        ServiceStatus=status,
        JobStatus=job_status,
    )


def compute_service_status(
    service: StoredService, tasks: Iterable[Task], nodes: Rows[Node]
) -> ServiceStatus:
    """Count the running, desired and completed tasks; for a job, in its current iteration."""
    mode = service.spec.Mode
    job = service.job
    current_tasks = [task for task in tasks if job is None or task.job_iteration == job.iteration]
    running = sum(counts_as_running(task, nodes.get(task.node_id)) for task in current_tasks)
    completed = sum(task.status.State is TaskState.COMPLETE for task in current_tasks)
    if mode.Replicated is not None:
        desired = mode.Replicated.Replicas or 0
    elif mode.ReplicatedJob is not None:
        desired = mode.ReplicatedJob.MaxConcurrent or 0
    else:
        desired = sum(
            counts_as_desired(task) and is_up(nodes.get(task.node_id)) for task in current_tasks
        )
    return ServiceStatus(
        RunningTasks=running, DesiredTasks=desired, CompletedTasks=0 if job is None else completed
    )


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
    """Return a service's status, counting its tasks in batches."""
    tasks = map(view.tasks.require, view.tasks.list_ids(service=service.id))
    total = empty = compute_service_status(service, (), view.nodes)
    while batch := list(islice(tasks, _TASKS_PER_STEP)):
        status = compute_service_status(service, batch, view.nodes)
        total = ServiceStatus(
            RunningTasks=total.RunningTasks + status.RunningTasks,
            # Every batch includes the spec's replica count, so subtract it to count it only once.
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
