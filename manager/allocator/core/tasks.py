"""Allocate the resources that a task needs before scheduling: ports, networks and addresses."""

from __future__ import annotations

from operator import attrgetter

from msgspec.structs import replace

from manager.allocator.core.ports import has_allocated_ports
from manager.allocator.core.vips import is_on_ingress
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from skep.api.types.cluster_networks import Endpoint, NetworkAttachmentConfig, PublishMode
from skep.api.types.tasks import TaskState, TaskStatus

PENDING_MESSAGE = "pending task scheduling"

_get_addresses = attrgetter("addresses")
_NO_NETWORKS: list[TaskNetwork] = []
"""Shared by all tasks without cluster networks; never change it."""


def allocate_task(
    task: Task, service: Service, attachments: list[TaskNetwork] | None = None
) -> Task:
    """Return the task in state PENDING, with its endpoint and network attachments.

    The task is returned unchanged if the service's ports are not allocated yet, or if it needs
    addresses and `attachments` is None. Node-local networks need no addresses.
    """
    if not has_allocated_ports(service):
        return task
    if attachments is None and needs_addresses(task, service):
        return task
    return replace(
        task,
        endpoint=_build_task_endpoint(task, service),
        networks=_build_node_local_attachments(task)
        if attachments is None
        else attachments or _NO_NETWORKS,
        status=TaskStatus(
            Timestamp=task.status.Timestamp, State=TaskState.PENDING, Message=PENDING_MESSAGE
        ),
    )


def _build_task_endpoint(task: Task, service: Service) -> Endpoint:
    """Return the endpoint of a task.

    A task from an older spec, such as a stable task in a rollout, keeps its own endpoint spec and
    its host-mode ports.
    """
    spec, endpoint = task.endpoint.Spec, service.endpoint
    if task.one_off is not None:
        return task.endpoint
    if spec == endpoint.Spec:
        return endpoint
    ingress_ports = [port for port in endpoint.Ports if port.PublishMode != PublishMode.HOST]
    host_ports = [port for port in spec.Ports if port.PublishMode == PublishMode.HOST]
    return replace(endpoint, Spec=spec, Ports=[*ingress_ports, *host_ports])


def get_task_attachments(task: Task, service: Service) -> list[NetworkAttachmentConfig]:
    """Return the networks in a task's own spec, which may be older than the service's."""
    return task.spec.Networks or service.spec.Networks


def needs_addresses(task: Task, service: Service) -> bool:
    """Return whether a task is attached to any swarm-scoped network."""
    targets = (config.Target for config in get_task_attachments(task, service))
    return is_on_ingress(service.spec) or any(
        target not in NODE_LOCAL_NETWORKS for target in targets
    )


def has_addresses(task: Task) -> bool:
    """Return whether a task was given an address on any network."""
    return any(map(_get_addresses, task.networks))


def _build_node_local_attachments(task: Task) -> list[TaskNetwork]:
    configs = [config for config in task.spec.Networks if config.Target in NODE_LOCAL_NETWORKS]
    if not configs:
        return _NO_NETWORKS
    return [
        TaskNetwork(
            network_id=config.Target, aliases=config.Aliases, driver_options=config.DriverOpts
        )
        for config in configs
    ]
