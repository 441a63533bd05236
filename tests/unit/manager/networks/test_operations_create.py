"""Create networks."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from engine.networks.subnets import InvalidPool, check_pools
from manager.allocator.core.gateway_networks import list_overlays
from manager.gateway.core.admission import check_hosts
from manager.networks.operations import create_network
from manager.orchestrator.core.new_task import with_wire_version
from manager.state.objects.task import Task
from manager.upgrades.core.features import FeatureUnavailable
from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.tasks import get_min_wire_version
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.networks import IPAM, IPAMConfig, NetworkConfigReference, NetworkCreateRequest
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from tests.fakes.small_cluster import small_cluster

NET = NetworkCreateRequest(Name="net", Driver="overlay")
LAN = NetworkCreateRequest(Name="lan", Driver="macvlan", Scope="swarm")
CONFIG = NetworkConfigReference("conf")
SUBNET = IPAM(Config=[IPAMConfig("10.7.0.0/24")])


@pytest.mark.parametrize(
    ("network", "reason"),
    [
        (replace(NET, ConfigFrom=CONFIG), "config-from conf: an overlay"),
        (replace(LAN, ConfigFrom=CONFIG, IPAM=SUBNET), "set them there"),
        (replace(LAN, ConfigFrom=CONFIG, Options={"parent": "eth0"}), "set them there"),
        (replace(LAN, Ingress=True), "must have the driver overlay"),
        (replace(LAN, Options={"encrypted": ""}), "only overlay networks"),
        (replace(LAN, Scope="local"), "belongs to a node"),
        (replace(LAN, IPAM=IPAM(Config=[IPAMConfig(AuxiliaryAddresses={"a": ""})])), "auxiliary"),
    ],
)
async def test_setting_without_effect_is_refused(network, reason):
    async with small_cluster() as cluster:
        with pytest.raises(SkepError, match=reason):
            await create_network(cluster.env, network)


@pytest.mark.parametrize(
    ("network", "is_allocated"),
    [
        (LAN, True),
        (replace(LAN, Driver="ipvlan"), True),
        (replace(LAN, Driver="bridge", IPAM=SUBNET), True),
        (replace(LAN, Driver="fabric"), False),
        (replace(LAN, ConfigFrom=CONFIG), False),
        (replace(LAN, IPAM=replace(SUBNET, Driver="leases")), False),
    ],
)
async def test_managers_assign_addresses_unless_nodes_have_their_own_source(network, is_allocated):
    async with small_cluster() as cluster:
        created = await create_network(cluster.env, network)
        assert (cluster.store.view().networks.get(created.Id).ipam is not None) == is_allocated


async def test_overlay_without_ipv4_is_refused() -> None:
    async with small_cluster() as cluster:
        with pytest.raises(InvalidArgument, match="IPv4 cannot be disabled"):
            await create_network(cluster.env, replace(NET, EnableIPv4=False, EnableIPv6=True))


@pytest.mark.parametrize(
    "pool",
    [
        IPAMConfig(Subnet="fd00:1::%eth0/64"),
        IPAMConfig(Subnet="fd00:1::/64", IPRange="fd00:1::%eth0/80"),
        IPAMConfig(Subnet="fd00:1::/64", Gateway="fd00:1::1%eth0"),
    ],
)
async def test_pool_with_ipv6_zone_is_refused(pool: IPAMConfig) -> None:
    request = replace(NET, EnableIPv6=True, IPAM=IPAM(Config=[pool]))
    with pytest.raises(InvalidPool):
        check_pools(request)
    async with small_cluster() as cluster:
        with pytest.raises(SkepError, match="invalid"):
            await create_network(cluster.env, request)


async def create_template(cluster, *networks):
    """Create networks, and return a task template that is attached to them."""
    ids = [(await create_network(cluster.env, network)).Id for network in networks]
    attachments = [NetworkAttachmentConfig(Target=network_id) for network_id in ids]
    return TaskSpec(ContainerSpec=ContainerSpec(Image="web"), Networks=attachments)


async def test_macvlan_waits_for_the_upgrade_of_all_managers(monkeypatch):
    monkeypatch.setattr("tests.fakes.small_cluster.SCHEMA", 2)
    async with small_cluster() as cluster:
        with pytest.raises(FeatureUnavailable):
            await create_network(cluster.env, LAN)


@pytest.mark.parametrize(("network", "version"), [(NET, 1), (LAN, 2)])
async def test_task_on_macvlan_needs_a_new_agent(network, version):
    async with small_cluster() as cluster:
        new = Task(id="task", spec=await create_template(cluster, network))
        task = await cluster.store.update(lambda tx: with_wire_version(tx, new))
        assert get_min_wire_version(task.spec, task.service_labels) == version


async def test_http_gateway_needs_an_overlay_beside_macvlan():
    async with small_cluster() as cluster:
        template = await create_template(cluster, LAN, NET)
        lan, overlay = template.Networks
        spec = ServiceSpec(Labels={"skep.http.port": "80"}, TaskTemplate=template)
        assert list_overlays(cluster.store.view(), spec) == [overlay.Target]
        spec = replace(spec, TaskTemplate=replace(template, Networks=[lan]))
        with pytest.raises(SkepError, match="overlay networks only"):
            await cluster.store.update(lambda tx: check_hosts(tx, spec, ""))


@pytest.mark.parametrize(
    ("network", "swarm_port", "reason"),
    [
        (NET, 4789, ""),
        (NET, 4790, ""),
        (NET, 5000, "the swarm has a --data-path-port"),
        (LAN, 4789, "it needs the driver overlay"),
    ],
)
async def test_port_option_without_effect_gets_a_warning(network, swarm_port, reason):
    async with small_cluster() as cluster:
        await cluster.env.store.update(
            lambda tx: tx.clusters.update(
                replace(next(iter(tx.clusters)), data_path_port=swarm_port)
            )
        )

        request = replace(network, Options={"skep.overlay.port": "4790"})
        response = await create_network(cluster.env, request)

    assert response.Warning == (reason and f'label "skep.overlay.port" has no effect: {reason}')
