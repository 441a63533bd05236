"""A small cluster and its application over HTTP."""

from __future__ import annotations

import base64
from typing import Any

from msgspec.structs import replace

from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.manager_app import ManagerApp
from tests.fakes.small_cluster import SmallCluster

WEB = {
    "Name": "web",
    "TaskTemplate": {"ContainerSpec": {"Image": "nginx:alpine"}},
    "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]},
}
DATA = base64.b64encode(b"hush").decode()


class ApiHarness:
    """A cluster of one manager and two workers, and its application."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.cluster = cluster
        self.app = ManagerApp(cluster)

    async def create(self, collection: str, content: dict[str, Any]) -> str:
        """Create an object; return its id."""
        status, body = await self.app.request("POST", f"/{collection}/create", content)
        assert status == 201, body
        object_id: str = body["ID"]
        return object_id

    async def expect_error(self, method: str, target: str, content: Any = None) -> tuple[int, str]:
        """Send a request that must fail; return the status and the message."""
        status, body = await self.app.request(method, target, content)
        assert status >= 400, body
        return status, body["message"]

    async def create_task(self, service_id: str, number: int, **changes: Any) -> Task:
        """Create a running task of a service."""
        service = self.cluster.store.view().services.require(service_id)
        task = Task(
            id=f"task{number}",
            spec=service.spec.TaskTemplate,
            spec_version=service.spec_version,
            service_id=service_id,
            service_name=service.spec.Name,
            service_labels=service.spec.Labels,
            slot=number,
            node_id="w1",
            desired_state=TaskState.RUNNING,
            status=TaskStatus(State=TaskState.RUNNING),
        )
        return await self.cluster.store.update(lambda tx: tx.tasks.create(replace(task, **changes)))
