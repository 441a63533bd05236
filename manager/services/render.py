"""Convert stored services to their API form."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import UNSET
from msgspec.structs import replace

from manager.allocator.core.networks import is_address_visible
from manager.orchestrator.core.cron_schedule import find_next_run_ns
from manager.state.core.query import Rows
from manager.state.core.service_spec import with_defaults
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service as StoredService
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.task_state import counts_as_desired, counts_as_running
from skep.api.types.cluster_networks import EndpointSpec
from skep.api.types.objects import ObjectVersion
from skep.api.types.services import JobStatus, Service, ServiceStatus
from skep.api.types.tasks import TaskState
from skep.process.times import to_api_time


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
    job, next_ns = service.job, find_next_run_ns(service, now_ns)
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
        JobStatus=None
        if job is None
        else JobStatus(
            JobIteration=ObjectVersion(Index=job.iteration),
            LastExecution=to_api_time(job.started_ns),
            NextExecution=to_api_time(next_ns) if next_ns else UNSET,
        ),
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
