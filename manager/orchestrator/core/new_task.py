"""Build a new task from the spec of its service."""

from __future__ import annotations

from manager.orchestrator.core.view import ServiceView
from manager.state.objects.meta import Meta
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.labels.traefik import get_direct_task_port
from skep.api.types.cluster_networks import Endpoint, EndpointSpec
from skep.api.types.tasks import READY_PORT_LABEL, TaskState, TaskStatus
from skep.process.times import to_api_time

NO_ENDPOINT = EndpointSpec()


def new_task(
    view: ServiceView,
    task_id: str,
    now_ns: int,
    *,
    desired: TaskState,
    slot: int = 0,
    node_id: str = "",
    version: Service | None = None,
) -> Task:
    """Return a task in state NEW, which the allocator processes next.

    version: the version of the service to create the task from; by default the current version.
    """
    service = version or view.service
    spec = service.spec
    port = get_direct_task_port(spec.Labels) if service.job is None else 0
    return Task(
        id=task_id,
        meta=Meta(created_ns=now_ns, updated_ns=now_ns),
        spec=spec.TaskTemplate,
        spec_version=service.spec_version,
        service_id=service.id,
        service_name=spec.Name,
        service_labels={**spec.Labels, READY_PORT_LABEL: str(port)} if port else spec.Labels,
        slot=slot,
        node_id=node_id,
        desired_state=desired,
        status=TaskStatus(Timestamp=to_api_time(now_ns), State=TaskState.NEW, Message="created"),
        endpoint=Endpoint(Spec=spec.EndpointSpec or NO_ENDPOINT),
        log_driver=spec.TaskTemplate.LogDriver or view.log_driver,
        job_iteration=service.job.iteration if service.job is not None else None,
    )
