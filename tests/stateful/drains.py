"""Drain the nodes of a model cluster as an operator does."""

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


class Operator(Cluster):
    """A cluster with shortcuts for the operations of these tests."""

    def create(self, service_spec: ServiceSpec, **changes: Any) -> None:
        self.call(create_service(self.env, replace(service_spec, **changes)))
        self.wait(1)

    def update(self, service_spec: ServiceSpec) -> list[str] | None:
        version = self.service().meta.version_index
        return self.call(update_service(self.env, "web", version, service_spec)).Warnings

    def service(self, name: str = "web") -> Service:
        return self.view.services.find(name=name)

    def running(self, name: str = "web") -> list[Task]:
        tasks = self.view.tasks.by(service=self.service(name).id)
        return [task for task in tasks if task.status.State is S.RUNNING]

    def drain(self, *node_ids: str, deadline_s: int | None = None) -> None:
        request = DrainRequest(Deadline=None if deadline_s is None else deadline_s * 10**9)
        for node_id in node_ids:
            self.call(drain_node(self.env, node_id, request))

    def set_availability(self, node_id: str, availability: str) -> None:
        node = self.view.nodes.require(node_id)
        node_spec = replace(node.spec, Availability=availability)
        self.call(update_node(self.env, node_id, node.meta.version_index, node_spec))

    def fail_starting_tasks(self) -> None:
        async def fail() -> None:
            for agent in self.agents.values():
                agent.kill_all(S.STARTING)

        self.call(fail())

    def status(self, node_id: str) -> DrainStatus:
        return inspect_drain(self.env, node_id)

    def reasons(self, node_id: str) -> list[str]:
        return [task.Reason for task in self.status(node_id).Tasks]
