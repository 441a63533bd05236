"""Allocated addresses and ports are released again, also after many rounds."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from manager.dispatcher.attachments import AttachmentRequest, attach, prune_attachments
from manager.monitoring.overview.core.networks import check_addresses
from manager.networks.operations import add_network, new_ingress_network, remove_network
from manager.services.remove import remove_service
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.node_status import mark_disconnected
from skep.api.types.cluster_networks import (
    ClusterIPAMConfig,
    EndpointSpec,
    IPAMOptions,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
)
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.fakes.small_cluster import worker_node
from tests.unit.manager.orchestrator.core.world import replicas, spec

ROUNDS = 20
PUBLISHED = EndpointSpec(Ports=[PortConfig(Protocol="tcp", TargetPort=80)])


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

        assert [*cluster.store.view().tasks] == []


@pytest.mark.parametrize("has_new_leader", [False, True])
async def test_address_that_an_absent_node_uses_is_reused_only_after_its_return(
    has_new_leader: bool,
) -> None:
    async with cluster_with_ingress() as cluster:
        service_id = await run_service(cluster, await add_small_network(cluster, 1), 3)
        await cluster.cluster.change_node("w2", mark_disconnected)
        cluster.advance(1)

        async def fail(task: Task) -> Task:
            """Fail a task; return its replacement, once that has an address or an error."""
            await cluster.agents["w1"].report(task.id, TaskState.FAILED)
            await cluster.settle(lambda: find_last(task).id != task.id)
            await cluster.settle(
                lambda: bool(find_last(task).networks or find_last(task).status.Err)
            )
            return find_last(task)

        def find_last(task: Task) -> Task:
            tasks = [other for other in cluster.tasks(service_id) if other.slot == task.slot]
            return max(tasks, key=lambda other: other.meta.created_ns)

        first, second, *_ = [task for task in cluster.running(service_id) if task.node_id == "w1"]
        task = await fail(first)
        if has_new_leader:
            await cluster.depose()
            cluster.lead()
        await cluster.settle(lambda: find_last(first).status.State is TaskState.RUNNING)
        # The absent node has never known this task, so its address is free at once.
        assert (await fail(task)).networks[-1].addresses == task.networks[-1].addresses
        assert "start the daemon of the absent node" in (await fail(second)).status.Err

        await cluster.agents["w2"].disconnect()
        await cluster.agents["w2"].connect()

        await cluster.settle(lambda: len(cluster.running(service_id)) == 3)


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


async def test_nodes_and_tasks_continue_in_the_overflow_subnet() -> None:
    async with service_cluster() as cluster:
        (stored,) = cluster.store.view().clusters
        small_pool = replace(stored, address_pools=["10.9.0.0/29"], subnet_size=29)
        await cluster.store.update(lambda tx: tx.clusters.update(small_pool))
        await cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))
        service_id = await cluster.create(replace(spec(replicas(4)), EndpointSpec=PUBLISHED))
        await cluster.settle(lambda: len(cluster.running(service_id)) == 4)

        addresses = sorted(task.networks[0].addresses[0] for task in cluster.running(service_id))
        assert addresses == ["10.9.0.6/29", "252.0.0.2/12", "252.0.0.3/12", "252.0.0.4/12"]
        assert [*check_addresses(cluster.store.view())] == []


async def test_full_ingress_network_is_reported_until_an_address_is_released() -> None:
    async with service_cluster() as cluster:
        ingress = new_ingress_network()
        subnet = IPAMOptions(Configs=[ClusterIPAMConfig(Subnet="10.9.0.0/29")])
        ingress = replace(ingress, spec=replace(ingress.spec, IPAMOptions=subnet))
        await cluster.store.update(lambda tx: add_network(tx, ingress))

        def list_reasons() -> list[str]:
            return [finding.Reason for finding in check_addresses(cluster.store.view())]

        def get_node() -> Node:
            return cluster.store.view().nodes.require("w3")

        service_id = await cluster.create(replace(spec(replicas(0)), EndpointSpec=PUBLISHED))
        await cluster.settle(lambda: list_reasons() == ["network-nearly-full"])
        await cluster.change(service_id, replace(spec(replicas(2)), EndpointSpec=PUBLISHED))
        await cluster.settle(lambda: any(task.status.Err for task in cluster.tasks(service_id)))
        await cluster.store.update(lambda tx: tx.nodes.create(worker_node(3)))
        await cluster.settle(lambda: bool(get_node().status.Message))

        error = "no available IPv4 addresses on the network ingress: create it again"
        assert list_reasons() == ["network-full"]
        assert error in get_node().status.Message
        assert sorted(task.status.Err.startswith(error) for task in cluster.tasks(service_id)) == [
            False,
            True,
        ]

        await remove_and_wait(cluster, service_id)

        await cluster.settle(lambda: bool(get_node().networks))
        assert get_node().status.Message == ""
