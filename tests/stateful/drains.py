"""Create, update and observe the service `web` on the model cluster, and drain its nodes."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from manager.nodes.operations import update_node
from manager.orchestrator.drain.operations import drain_node, inspect_drain
from manager.services.create import create_service
from manager.services.update import update_service
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.containers import Mount
from skep.api.types.nodes import DrainRequest, DrainStatus
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState
from tests.stateful.cluster import Cluster

S = TaskState
PORT = EndpointSpec(Ports=[PortConfig(TargetPort=80)])
HOST_PORT = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishedPort=80, PublishMode="host")])
VOLUME = [Mount(Type="volume", Source="data", Target="/data")]


def create(cluster: Cluster, service_spec: ServiceSpec, **changes: Any) -> None:
    cluster.call(create_service(cluster.env, replace(service_spec, **changes)))
    cluster.wait(1)


def update(cluster: Cluster, service_spec: ServiceSpec) -> list[str] | None:
    version = get_service(cluster).meta.version_index
    return cluster.call(update_service(cluster.env, "web", version, service_spec)).Warnings


def get_service(cluster: Cluster, name: str = "web") -> Service:
    return cluster.view.services.find(name=name)


def list_running(cluster: Cluster, name: str = "web") -> list[Task]:
    tasks = cluster.view.tasks.by(service=get_service(cluster, name).id)
    return [task for task in tasks if task.status.State is S.RUNNING]


def drain(cluster: Cluster, *node_ids: str, deadline_s: int | None = None) -> None:
    request = DrainRequest(Deadline=None if deadline_s is None else deadline_s * 10**9)
    for node_id in node_ids:
        cluster.call(drain_node(cluster.env, node_id, request))


def set_availability(cluster: Cluster, node_id: str, availability: str) -> None:
    node = cluster.view.nodes.require(node_id)
    node_spec = replace(node.spec, Availability=availability)
    cluster.call(update_node(cluster.env, node_id, node.meta.version_index, node_spec))


def fail_starting_tasks(cluster: Cluster) -> None:
    async def fail() -> None:
        for agent in cluster.agents.values():
            agent.kill_all(S.STARTING)

    cluster.call(fail())


def get_drain_status(cluster: Cluster, node_id: str) -> DrainStatus:
    return inspect_drain(cluster.env, node_id)


def list_drain_reasons(cluster: Cluster, node_id: str) -> list[str]:
    return [task.Reason for task in get_drain_status(cluster, node_id).Tasks]
