"""Gateways join the networks that they need, and get their routes there."""

from msgspec.structs import replace

from manager.networks.operations import add_network, new_ingress_network
from manager.services.remove import remove_service
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.networking.gateway import HostRule, HttpRoute, gateway_id
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness
from tests.unit.manager.orchestrator.core.world import replicas, spec

PORT = {"skep.http.port": "80"}
HOST = {**PORT, "skep.http.host": "shop.test"}


def gateways_on(harness, network_id):
    """Return the nodes that have received their own gateway on a network."""
    return {
        node_id
        for node_id, view in harness.views.items()
        if gateway_id(node_id) in view.networks.get(network_id, ({}, {}))[0]
    }


def route(harness, node_id, network_id, service_id):
    service = harness.views[node_id].networks.get(network_id, ({}, {}))[1].get(service_id)
    return service and service.http


async def add_ingress(harness):
    await harness.cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))
    return harness.cluster.store.view().networks.find(name="ingress").id


async def test_virtual_address_needs_a_gateway_only_on_nodes_with_containers_on_its_network():
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(replace(on_net(1), Labels=PORT))
        await harness.cluster.settle(
            lambda: harness.cluster.running(service_id) and gateways_on(harness, "net")
        )
        (task,) = harness.cluster.running(service_id)

        assert gateways_on(harness, "net") == {task.node_id}
        assert route(harness, task.node_id, "net", service_id) == HttpRoute(port=80)

        await harness.cluster.create(replace(on_net(2), Name="clients"))
        await harness.cluster.settle(lambda: gateways_on(harness, "net") == {"w1", "w2"})


async def test_host_name_needs_every_gateway_on_the_network_also_without_tasks():
    dnsrr = EndpointSpec(Mode="dnsrr")
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(
            replace(on_net(0), Labels=HOST, EndpointSpec=dnsrr)
        )
        await harness.cluster.settle(lambda: gateways_on(harness, "net") == {"w1", "w2"})

        assert route(harness, "w2", "net", service_id).hosts == (HostRule(name="shop.test"),)


async def test_published_port_is_routed_on_the_ingress_network_and_hosts_on_the_own_one():
    published = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishedPort=8080)])
    async with overlay_harness() as harness:
        ingress = await add_ingress(harness)
        service_spec = replace(on_net(1), Labels=HOST, EndpointSpec=published)
        service_id = await harness.cluster.create(service_spec)
        await harness.cluster.settle(lambda: gateways_on(harness, ingress) == {"w1", "w2"})
        await harness.cluster.settle(lambda: route(harness, "w1", ingress, service_id))

        assert route(harness, "w1", ingress, service_id) == HttpRoute(port=80)
        assert route(harness, "w1", "net", service_id).hosts == (HostRule(name="shop.test"),)


async def test_host_name_moves_a_service_without_networks_to_the_ingress_network():
    async with overlay_harness() as harness:
        ingress = await add_ingress(harness)
        service_id = await harness.cluster.create(spec(replicas(2)))
        await harness.cluster.settle(lambda: len(harness.cluster.running(service_id)) == 2)

        await harness.cluster.change(service_id, replace(spec(replicas(2)), Labels=HOST))

        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets(ingress, service_id)) == 2
        )
        assert route(harness, "w1", ingress, service_id).hosts == (HostRule(name="shop.test"),)


async def test_gateways_leave_a_network_with_its_last_http_service():
    async with overlay_harness() as harness:
        await harness.cluster.create(replace(on_net(2), Name="clients"))
        service_id = await harness.cluster.create(replace(on_net(1), Labels=HOST))
        await harness.cluster.settle(lambda: gateways_on(harness, "net") == {"w1", "w2"})

        await remove_service(harness.cluster.cluster.env, service_id)

        await harness.cluster.settle(lambda: not gateways_on(harness, "net"))
        assert [node.gateway_networks for node in harness.cluster.store.view().nodes] == [
            [],
            [],
            [],
        ]


async def test_gateways_stay_for_requests_in_progress_after_the_label_is_removed():
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(replace(on_net(2), Labels=PORT))
        await harness.cluster.settle(lambda: gateways_on(harness, "net") == {"w1", "w2"})

        await harness.cluster.change(service_id, on_net(2))

        await harness.cluster.settle(lambda: route(harness, "w1", "net", service_id) is None)
        harness.cluster.advance(10)
        await harness.cluster.change(service_id, on_net(3))
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 3
        )
        assert gateways_on(harness, "net") == {"w1", "w2"}
        await harness.cluster.settle(lambda: not gateways_on(harness, "net"))


async def test_new_leader_gives_no_task_the_address_of_a_gateway():
    async with overlay_harness() as harness:
        service_id = await harness.cluster.create(replace(on_net(1), Labels=HOST))
        await harness.cluster.settle(lambda: gateways_on(harness, "net") == {"w1", "w2"})
        await harness.cluster.depose()
        harness.cluster.lead()

        await harness.cluster.change(service_id, replace(on_net(5), Labels=HOST))
        await harness.cluster.settle(
            lambda: len(harness.views["w1"].targets("net", service_id)) == 5
        )

        members = harness.views["w1"].networks["net"][0].values()
        assert len({member.addresses for member in members}) == len(members) == 8
