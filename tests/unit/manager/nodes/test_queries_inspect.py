"""Find a node by id, host name or prefix."""

from __future__ import annotations

import pytest

from manager.nodes.queries import inspect_node
from skep.api.cluster_errors import AmbiguousRef, NoSuchNode
from tests.fakes.small_cluster import small_cluster


@pytest.mark.parametrize("ref", ["w1", "host-w1", "HOST-W1"])
async def test_node_is_found_by_id_and_host_name(ref: str) -> None:
    async with small_cluster(workers=1) as cluster:
        assert (await inspect_node(cluster.env, ref)).ID == "w1"


async def test_ambiguous_or_unknown_prefix_is_refused() -> None:
    async with small_cluster(workers=2) as cluster:
        with pytest.raises(AmbiguousRef, match=r"node w is ambiguous \(2 matches found\)"):
            await inspect_node(cluster.env, "w")
        with pytest.raises(NoSuchNode):
            await inspect_node(cluster.env, "x")
