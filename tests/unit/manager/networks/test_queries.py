"""List networks without an agent, as a standalone manager does."""

from manager.networks.operations import create_network
from manager.networks.queries import list_networks
from skep.api.filters import Filters
from skep.api.types.networks import NetworkCreateRequest
from tests.fakes.small_cluster import small_cluster


async def test_label_filter_selects_networks() -> None:
    async with small_cluster() as cluster:
        for name in ("shop", "blog"):
            request = NetworkCreateRequest(Name=name, Driver="overlay", Labels={"app": name})
            await create_network(cluster.env, request)

        page = await list_networks(cluster.env, filters=Filters({"label": ["app=shop"]}))

        assert [network.Name for network in page.items] == ["shop"]
