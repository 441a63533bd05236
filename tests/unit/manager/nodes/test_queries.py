"""List nodes."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.nodes.queries import list_nodes
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from tests.fakes.small_cluster import small_cluster


async def test_manager_status_has_leader_and_reachability() -> None:
    async with small_cluster(managers=2, workers=1) as cluster:
        cluster.members.members[1] = replace(cluster.members.members[1], is_reachable=False)

        statuses = {
            node.ID: node.ManagerStatus for node in (await list_nodes(cluster.env, Filters())).items
        }

        assert statuses["w1"] is None
        first, second = statuses["m1"], statuses["m2"]
        assert first is not None
        assert second is not None
        assert (
            first.Leader,
            first.Reachability,
            first.Addr,
        ) == (True, "reachable", "10.0.0.1:2377")
        assert (second.Leader, second.Reachability) == (False, "unreachable")


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({"role": ["manager"]}, ["m1"]),
        ({"role": ["Manager"], "membership": ["ACCEPTED"]}, ["m1"]),
        ({"name": ["host-w"]}, ["w1", "w2"]),
        ({"id": ["w1", "m"]}, ["m1", "w1"]),
        ({"node.label": ["disk=ssd"]}, ["w2"]),
        ({"node.label": ["disk"]}, ["w2"]),
        ({"node.label": ["disk=hdd"]}, []),
        ({"label": ["engine"]}, []),
        ({"membership": ["accepted"]}, ["m1", "w1", "w2"]),
        ({"membership": ["pending"]}, []),
        ({"role": ["worker"], "name": ["host-w2"]}, ["w2"]),
    ],
)
async def test_filters_select_nodes(filters: dict[str, list[str]], expected: list[str]) -> None:
    async with small_cluster(workers=2) as cluster:
        await cluster.change_node(
            "w2", lambda node: replace(node, spec=replace(node.spec, Labels={"disk": "ssd"}))
        )

        assert [
            node.ID for node in (await list_nodes(cluster.env, Filters(filters))).items
        ] == expected


@pytest.mark.parametrize("filters", [{"colour": ["red"]}, {"role": ["king"]}, {"membership": [""]}])
async def test_unknown_filters_are_refused(filters: dict[str, list[str]]) -> None:
    async with small_cluster() as cluster:
        with pytest.raises(InvalidArgument):
            await list_nodes(cluster.env, Filters(filters))
