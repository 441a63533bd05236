"""Create networks."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from api.cluster_errors import Unimplemented
from api.errors import InvalidArgument, SkepError
from api.types.networks import IPAM, ConfigReference, IPAMConfig, NetworkCreateRequest
from engine.networks.subnets import InvalidPool, check_pools
from manager.cluster.networks.create import create_network
from tests.fakes.small_cluster import small_cluster

NET = NetworkCreateRequest(Name="net", Driver="overlay")


async def test_config_from_is_refused() -> None:
    request = replace(NET, ConfigFrom=ConfigReference("lan"))
    async with small_cluster() as cluster:
        with pytest.raises(Unimplemented, match="config-from lan"):
            await create_network(cluster.env, request)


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
