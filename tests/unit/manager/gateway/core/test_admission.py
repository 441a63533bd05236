"""A host name belongs to one service, and ports 80 and 443 to the host names."""

import pytest
from msgspec.structs import replace

from api.cluster_errors import InvalidSpec
from api.types.cluster_networks import EndpointSpec, NetworkAttachmentConfig, PortConfig
from manager.cluster.services.remove import remove_service
from manager.cluster.services.update import roll_back_service
from manager.gateway.core.admission import GatewayPortTaken, HostTaken
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.core.orchestrator.world import replicas, spec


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
