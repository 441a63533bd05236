"""Remove networks that no service needs."""

from __future__ import annotations

import pytest

from manager.networks.operations import create_network, remove_network
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.state.objects.task import Task, TaskNetwork
from skep.api.cluster_errors import NetworkUsed
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from tests.fakes.small_cluster import SmallCluster, small_cluster

NET = NetworkCreateRequest(Name="net", Driver="overlay")


async def create_service_on_network(cluster: SmallCluster) -> str:
    """Create a network, and a service on it with one running task; return the service's id."""
    network = await create_network(cluster.env, NET)
    template = TaskSpec(
        ContainerSpec=ContainerSpec(Image="busybox"),
        Networks=[NetworkAttachmentConfig(Target="net")],
    )
    service = await create_service(cluster.env, ServiceSpec(Name="web", TaskTemplate=template))
    task = Task(
        id="t1",
        service_id=service.ID,
        node_id="m1",
        status=TaskStatus(State=TaskState.RUNNING),
        desired_state=TaskState.RUNNING,
        networks=[TaskNetwork(network_id=network.Id)],
    )
    await cluster.store.update(lambda tx: tx.tasks.create(task))
    return service.ID


async def test_network_in_use_by_a_service_cannot_be_removed() -> None:
    async with small_cluster() as cluster:
        await create_service_on_network(cluster)

        with pytest.raises(NetworkUsed):
            await remove_network(cluster.env, "net")


async def test_network_of_a_removed_service_can_be_removed_and_recreated() -> None:
    """`docker stack rm` removes the network immediately, before the tasks are stopped."""
    async with small_cluster() as cluster:
        await remove_service(cluster.env, await create_service_on_network(cluster))

        await remove_network(cluster.env, "net")

        await create_network(cluster.env, NET)
