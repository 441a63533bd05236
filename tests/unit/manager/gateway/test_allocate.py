"""Gateways join the networks that they need, and get their routes there."""

from msgspec.structs import replace

from api.types.cluster_networks import EndpointSpec, PortConfig
from api.types.gateway import HostRule, HttpRoute, gateway_id
from manager.cluster.networks.create import add_network, ingress_network
from manager.cluster.services.remove import remove_service
from tests.unit.manager.core.orchestrator.world import replicas, spec
from tests.unit.manager.loops.test_overlays import on_net, overlay_harness

PORT = {"skep.http.port": "80"}
HOST = {**PORT, "skep.http.host": "shop.test"}


def gateways_on(it, network_id):
    """Return the nodes that have heard of their own gateway on a network."""
    return {
        node_id
        for node_id, ear in it.ears.items()
        if gateway_id(node_id) in ear.networks.get(network_id, ({}, {}))[0]
    }


def route(it, node_id, network_id, service_id):
    service = it.ears[node_id].networks.get(network_id, ({}, {}))[1].get(service_id)
    return service and service.http


async def add_ingress(it):
    await it.cluster.store.update(lambda tx: add_network(tx, ingress_network()))
    return it.cluster.store.view().networks.find(name="ingress").id


async def test_virtual_address_needs_a_gateway_only_on_nodes_with_containers_on_its_network():
    async with overlay_harness() as it:
        service_id = await it.cluster.create(replace(on_net(1), Labels=PORT))
        await it.cluster.settle(lambda: it.cluster.running(service_id) and gateways_on(it, "net"))
        (task,) = it.cluster.running(service_id)

        assert gateways_on(it, "net") == {task.node_id}
        assert route(it, task.node_id, "net", service_id) == HttpRoute(port=80)

        await it.cluster.create(replace(on_net(2), Name="clients"))
        await it.cluster.settle(lambda: gateways_on(it, "net") == {"w1", "w2"})


async def test_host_name_needs_every_gateway_on_the_network_also_without_tasks():
    dnsrr = EndpointSpec(Mode="dnsrr")
    async with overlay_harness() as it:
        service_id = await it.cluster.create(replace(on_net(0), Labels=HOST, EndpointSpec=dnsrr))
        await it.cluster.settle(lambda: gateways_on(it, "net") == {"w1", "w2"})

        assert route(it, "w2", "net", service_id).hosts == (HostRule(name="shop.test"),)


async def test_published_port_is_routed_on_the_ingress_network_and_hosts_on_the_own_one():
    published = EndpointSpec(Ports=[PortConfig(TargetPort=80, PublishedPort=8080)])
    async with overlay_harness() as it:
        ingress = await add_ingress(it)
        wanted = replace(on_net(1), Labels=HOST, EndpointSpec=published)
        service_id = await it.cluster.create(wanted)
        await it.cluster.settle(lambda: gateways_on(it, ingress) == {"w1", "w2"})
        await it.cluster.settle(lambda: route(it, "w1", ingress, service_id))

        assert route(it, "w1", ingress, service_id) == HttpRoute(port=80)
        assert route(it, "w1", "net", service_id).hosts == (HostRule(name="shop.test"),)


async def test_host_name_moves_a_service_without_networks_to_the_ingress_network():
    async with overlay_harness() as it:
        ingress = await add_ingress(it)
        service_id = await it.cluster.create(spec(replicas(2)))
        await it.cluster.settle(lambda: len(it.cluster.running(service_id)) == 2)

        await it.cluster.change(service_id, replace(spec(replicas(2)), Labels=HOST))

        await it.cluster.settle(lambda: len(it.ears["w1"].targets(ingress, service_id)) == 2)
        assert route(it, "w1", ingress, service_id).hosts == (HostRule(name="shop.test"),)


async def test_gateways_leave_a_network_with_its_last_http_service():
    async with overlay_harness() as it:
        await it.cluster.create(replace(on_net(2), Name="clients"))
        service_id = await it.cluster.create(replace(on_net(1), Labels=HOST))
        await it.cluster.settle(lambda: gateways_on(it, "net") == {"w1", "w2"})

        await remove_service(it.cluster.cluster.env, service_id)

        await it.cluster.settle(lambda: not gateways_on(it, "net"))
        assert [node.gateway_networks for node in it.cluster.store.view().nodes] == [[], [], []]


async def test_gateways_stay_for_requests_in_progress_after_the_label_is_removed():
    async with overlay_harness() as it:
        service_id = await it.cluster.create(replace(on_net(2), Labels=PORT))
        await it.cluster.settle(lambda: gateways_on(it, "net") == {"w1", "w2"})

        await it.cluster.change(service_id, on_net(2))

        await it.cluster.settle(lambda: route(it, "w1", "net", service_id) is None)
        it.cluster.advance(10)
        await it.cluster.change(service_id, on_net(3))
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 3)
        assert gateways_on(it, "net") == {"w1", "w2"}
        await it.cluster.settle(lambda: not gateways_on(it, "net"))


async def test_new_leader_gives_no_task_the_address_of_a_gateway():
    async with overlay_harness() as it:
        service_id = await it.cluster.create(replace(on_net(1), Labels=HOST))
        await it.cluster.settle(lambda: gateways_on(it, "net") == {"w1", "w2"})
        await it.cluster.depose()
        it.cluster.lead()

        await it.cluster.change(service_id, replace(on_net(5), Labels=HOST))
        await it.cluster.settle(lambda: len(it.ears["w1"].targets("net", service_id)) == 5)

        members = it.ears["w1"].networks["net"][0].values()
        assert len({member.addresses for member in members}) == len(members) == 8
