"""Allocated addresses and ports are released again, also after many rounds."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from msgspec.structs import replace

from api.types.cluster_networks import (
    ClusterIPAMConfig,
    EndpointSpec,
    IPAMOptions,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
)
from api.types.tasks import TaskState
from manager.cluster.attachments import AttachmentRequest, attach, prune_attachments
from manager.cluster.networks.create import add_network, new_ingress_network
from manager.cluster.networks.remove import remove_network
from manager.cluster.services.remove import remove_service
from manager.core.objects.network import Network
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.core.orchestrator.world import replicas, spec

ROUNDS = 20


@asynccontextmanager
async def cluster_with_ingress() -> AsyncIterator[ServiceCluster]:
    """Yield a cluster with an ingress network, which published ports need."""
    async with service_cluster() as cluster:
        await cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))
        yield cluster


async def add_small_network(cluster: ServiceCluster, number: int) -> str:
    """Add a network with five allocatable addresses; return its id."""
    subnet = IPAMOptions(Configs=[ClusterIPAMConfig(Subnet="10.9.0.0/29")])
    network = Network(
        id=f"net{number}",
        spec=NetworkSpec(Name=f"name{number}", Attachable=True, IPAMOptions=subnet),
    )
    await cluster.store.update(lambda tx: add_network(tx, network))
    return network.id


async def run_service(cluster: ServiceCluster, network_id: str, count: int) -> str:
    """Run a service of `count` tasks on a network, publishing port 8080; return its id."""
    port = PortConfig(Protocol="tcp", TargetPort=80, PublishedPort=8080)
    service_spec = spec(replicas(count), Networks=[NetworkAttachmentConfig(Target=network_id)])
    endpoint = EndpointSpec(Ports=[port])
    service_id = await cluster.create(replace(service_spec, EndpointSpec=endpoint))
    await cluster.settle(lambda: len(cluster.running(service_id)) == count)
    return service_id


async def remove_and_wait(cluster: ServiceCluster, service_id: str) -> None:
    """Remove a service, and wait until its tasks are deleted."""
    await remove_service(cluster.cluster.env, service_id)
    await cluster.settle(lambda: not cluster.tasks(service_id))


async def test_removed_network_releases_subnet_port_and_name() -> None:
    async with cluster_with_ingress() as cluster:
        for number in range(ROUNDS):
            network_id = await add_small_network(cluster, number % 2)
            await remove_and_wait(cluster, await run_service(cluster, network_id, 1))
            await remove_network(cluster.cluster.env, network_id)

        assert [] == [*cluster.store.view().tasks]


async def test_all_addresses_are_available_after_churn() -> None:
    """Services, containers and failed tasks release their addresses, each exactly once."""
    async with cluster_with_ingress() as cluster:
        network_id = await add_small_network(cluster, 1)
        store, clock = cluster.store, cluster.clock
        for number in range(ROUNDS):
            await attach(store, clock, "w1", f"c{number}", AttachmentRequest(network_id, []))
            service_id = await run_service(cluster, network_id, 2)
            if number % 3 == 0:
                task = cluster.running(service_id)[0]
                await cluster.agents[task.node_id].report(task.id, TaskState.FAILED)
            await remove_and_wait(cluster, service_id)
            await prune_attachments(store, "w1", [])

        service_id = await run_service(cluster, network_id, 4)

        attachments = [joined for task in cluster.running(service_id) for joined in task.networks]
        addresses = [
            attachment.addresses[0]
            for attachment in attachments
            if attachment.network_id == network_id
        ]
        vips = cluster.service(service_id).endpoint.VirtualIPs
        addresses += [vip.Addr for vip in vips if vip.NetworkID == network_id]
        assert {f"10.9.0.{number}/29" for number in range(2, 7)} == set(addresses)
