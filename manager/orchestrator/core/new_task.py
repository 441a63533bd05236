"""Build a new task from the spec of its service, and label it with its node requirements.

A node's *wire version* is the version of the manager-agent protocol that it supports.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.view import ServiceView
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import Meta
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.previews import get_preview_id
from skep.api.labels.tasks import WIRE_VERSION_LABEL
from skep.api.labels.traefik import get_direct_task_port
from skep.api.node_networks import NETWORK_DRIVERS_LABEL, is_node_local
from skep.api.previews import PREVIEW_LABEL
from skep.api.types.cluster_networks import Endpoint, EndpointSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import READY_PORT_LABEL, TaskState, TaskStatus
from skep.process.times import to_api_time
from skep.vault.core.sources import is_leased

NO_ENDPOINT = EndpointSpec()

# The minimum wire versions of features that older nodes cannot use.
_LEASED_SECRET_VERSION: Final = 2
_NODE_LOCAL_NETWORK_VERSION: Final = 2
_PREVIEW_VERSION: Final = 4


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


def with_wire_version(tx: Transaction, task: Task) -> Task:
    """Return the task labelled with the minimum wire version that its secrets and networks need.

    Another label lists the drivers of its node-local networks. The scheduler reads both labels.
    A preview's task also gets the preview's id.
    """
    return with_preview_id(tx, _with_dependency_labels(tx, task))


def with_preview_id(state: View | Transaction, task: Task) -> Task:
    """Return a task with the id of its preview, if any, for a node that labels its volumes."""
    stack = task.service_labels.get(NAMESPACE_LABEL)
    if not (preview_id := stack and get_preview_id(state, stack)):
        return task
    labels = {PREVIEW_LABEL: preview_id, WIRE_VERSION_LABEL: str(_PREVIEW_VERSION)}
    return replace(task, service_labels=task.service_labels | labels)


def _with_dependency_labels(tx: Transaction, task: Task) -> Task:
    container = task.spec.ContainerSpec
    if container is None or not (container.Secrets or task.spec.Networks):
        return task
    secrets = (tx.secrets.get(reference.SecretID) for reference in container.Secrets)
    versions = [_LEASED_SECRET_VERSION for secret in secrets if secret and is_leased(secret.spec)]
    networks = (tx.networks.get(config.Target) for config in task.spec.Networks)
    drivers = {
        network.driver_state.Name for network in networks if network and is_node_local(network.spec)
    }
    if drivers:
        versions.append(_NODE_LOCAL_NETWORK_VERSION)
    if not versions:
        return task
    labels = {**task.service_labels, WIRE_VERSION_LABEL: str(max(versions))}
    if drivers:
        labels[NETWORK_DRIVERS_LABEL] = " ".join(sorted(drivers))
    return replace(task, service_labels=labels)
