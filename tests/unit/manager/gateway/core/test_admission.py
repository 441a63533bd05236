"""A host name belongs to one service, and ports 80 and 443 to the host names."""

import pytest
from msgspec.structs import replace

from manager.gateway.core.admission import GatewayPortTaken, HostTaken
from manager.networks.operations import add_network, new_ingress_network
from manager.services.remove import remove_service
from manager.services.update import roll_back_service, update_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig, PortConfig
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.dispatcher.overlay_harness import on_net, overlay_harness
from tests.unit.manager.orchestrator.core.world import replicas, spec


def web(name, host="", published=0, **labels):
    if host:
        labels |= {"skep.http.port": "80", "skep.http.host": host}
    ports = [PortConfig(TargetPort=80, PublishedPort=published)] if published else []
    return replace(
        spec(replicas(0)), Name=name, Labels=labels, EndpointSpec=EndpointSpec(Ports=ports)
    )


async def test_second_service_cannot_take_a_host_until_the_first_is_removed():
    async with service_cluster() as cluster:
        first = await cluster.create(web("first", "shop.test"))

        with pytest.raises(HostTaken, match=r"shop\.test is already in use by service 'first'"):
            await cluster.create(web("second", "other.test, SHOP.test/"))
        await remove_service(cluster.cluster.env, first)

        await cluster.create(web("second", "shop.test"))


async def test_services_share_a_host_by_paths():
    async with service_cluster() as cluster:
        await cluster.create(web("first", "shop.test"))
        await cluster.create(web("second", "shop.test/api"))

        with pytest.raises(HostTaken, match="'second'"):
            await cluster.create(web("third", "shop.test/api/"))
        with pytest.raises(HostTaken, match="'second'"):
            await cluster.create(web("third", "shop.test:80/%61pi"))


async def test_rollback_cannot_take_a_host_back():
    async with service_cluster() as cluster:
        first = await cluster.create(web("first", "shop.test"))
        await cluster.change(first, web("first", "old.test"))
        await cluster.create(web("second", "shop.test"))

        version = cluster.service(first).meta.version_index
        with pytest.raises(HostTaken):
            await roll_back_service(cluster.cluster.env, first, version)


@pytest.mark.parametrize("order", [1, -1])
async def test_hosts_and_a_published_port_443_exclude_each_other(order):
    first, second = [web("shop", "shop.test"), web("traefik", published=443)][::order]
    async with service_cluster() as cluster:
        await cluster.create(first)

        with pytest.raises(GatewayPortTaken, match=r"'traefik' cannot publish port 443.*'shop'"):
            await cluster.create(second)


async def test_header_label_needs_the_http_port():
    async with service_cluster() as cluster:
        with pytest.raises(InvalidSpec, match=r"header: it needs skep\.http\.port"):
            await cluster.create(web("shop", **{"skep.rollout.header": "X-Canary"}))


async def test_http_port_on_the_host_network_is_refused():
    on_host = spec(replicas(0), Networks=[NetworkAttachmentConfig(Target="host")])
    async with service_cluster() as cluster:
        with pytest.raises(InvalidSpec, match="overlay networks only"):
            await cluster.create(replace(on_host, Labels={"skep.http.port": "80"}))


def version(image, port, strategy):
    labels = {"skep.http.port": port, "skep.rollout.strategy": strategy}
    return replace(spec(replicas(1), image), Labels=labels)


async def test_canary_cannot_change_the_http_port_but_the_label_alone_can_be_corrected():
    async with service_cluster() as cluster:
        service_id = await cluster.create(version("one", "80", "canary"))

        with pytest.raises(InvalidSpec, match="cannot change it from 80 to 81"):
            await cluster.change(service_id, version("two", "81", "canary"))

        await cluster.change(service_id, version("one", "81", "canary"))


async def test_canary_may_drop_an_http_port_but_not_add_one():
    async with service_cluster() as cluster:
        service_id = await cluster.create(version("one", "80,81", "canary"))

        with pytest.raises(InvalidSpec, match="cannot add the port 82"):
            await cluster.change(service_id, version("two", "80,81,82", "canary"))

        await cluster.change(service_id, version("two", "81", "canary"))


async def test_rolling_update_that_changes_the_http_port_warns():
    async with service_cluster() as cluster:
        service_id = await cluster.create(version("one", "80", "rolling"))
        current_version = cluster.service(service_id).meta.version_index

        response = await update_service(
            cluster.cluster.env, service_id, current_version, version("two", "81", "rolling")
        )

        assert "requests go to port 81 at once" in response.Warnings[0]


async def test_canary_cannot_move_a_host_name_to_a_network_that_the_old_tasks_lack():
    labels = {"skep.http.port": "80", "skep.http.host": "a.test", "skep.rollout.strategy": "canary"}
    async with overlay_harness() as harness:
        await harness.cluster.store.update(lambda tx: add_network(tx, new_ingress_network()))
        service_id = await harness.cluster.create(replace(spec(replicas(1)), Labels=labels))

        with pytest.raises(InvalidSpec, match="would not be on the network"):
            await harness.cluster.change(service_id, replace(on_net(1), Labels=labels))
