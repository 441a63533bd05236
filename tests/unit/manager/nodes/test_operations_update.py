"""Change nodes, and their roles."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.nodes.operations import update_node
from manager.state.queries.node_status import Registration, mark_down, mark_ready
from skep.api.cluster_errors import LastManager, NodeWithoutEngine, QuorumLoss, StaleVersion
from skep.api.errors import InvalidArgument
from skep.api.types.nodes import NO_ENGINE, EngineDescription, NodeDescription, NodeSpec
from tests.fakes.small_cluster import SmallCluster, small_cluster

WORKER = NodeSpec(Role="worker", Availability="active")


def _version(cluster: SmallCluster, node_id: str) -> int:
    return cluster.node(node_id).meta.version_index


async def _demote(cluster: SmallCluster, node_id: str) -> None:
    await update_node(cluster.env, node_id, _version(cluster, node_id), WORKER)


async def test_update_replaces_the_spec() -> None:
    async with small_cluster(workers=1) as cluster:
        spec = NodeSpec(Role="worker", Availability="drain", Labels={"a": "b"})

        await update_node(cluster.env, "w1", _version(cluster, "w1"), spec)

        assert spec == cluster.node("w1").spec


async def test_update_on_an_older_version_is_refused() -> None:
    """Concurrent updates of one node must not overwrite each other."""
    async with small_cluster(workers=1) as cluster:
        before = _version(cluster, "w1")
        await update_node(cluster.env, "w1", before, replace(WORKER, Availability="pause"))

        with pytest.raises(StaleVersion):
            await update_node(cluster.env, "w1", before, WORKER)


async def test_change_of_status_does_not_make_a_version_stale() -> None:
    async with small_cluster(workers=1) as cluster:
        before, drained = _version(cluster, "w1"), replace(WORKER, Availability="drain")
        await cluster.change_node("w1", mark_down)

        await update_node(cluster.env, "w1", before, drained)

        assert cluster.node("w1").spec == drained


async def test_role_may_change_on_an_older_version() -> None:
    """The leader itself updates a node while it applies the previous role change."""
    async with small_cluster(managers=3) as cluster:
        before = _version(cluster, "m3")
        manager = cluster.node("m3").spec
        await _demote(cluster, "m3")

        await update_node(cluster.env, "m3", before, manager)

        assert manager == cluster.node("m3").spec
        for spec, version in ((manager, before), (replace(WORKER, Labels={"a": "b"}), before)):
            with pytest.raises(StaleVersion):
                await update_node(cluster.env, "m3", version, spec)


@pytest.mark.parametrize("changes", [{"Role": "king"}, {"Availability": "gone"}, {"Role": ""}])
async def test_invalid_spec_is_refused(changes: dict[str, str]) -> None:
    async with small_cluster(workers=1) as cluster:
        with pytest.raises(InvalidArgument):
            await update_node(
                cluster.env, "w1", _version(cluster, "w1"), replace(WORKER, **changes)
            )


async def test_last_manager_cannot_be_demoted() -> None:
    async with small_cluster(managers=1, workers=1) as cluster:
        with pytest.raises(LastManager):
            await _demote(cluster, "m1")

        assert cluster.node("m1").spec.Role == "manager"


async def test_demotion_that_loses_the_quorum_is_refused() -> None:
    """With one of three managers down, the quorum needs both of the others."""
    async with small_cluster(managers=3) as cluster:
        cluster.members.members[2] = replace(cluster.members.members[2], is_reachable=False)

        with pytest.raises(QuorumLoss):
            await _demote(cluster, "m2")


async def test_dead_manager_can_be_demoted() -> None:
    async with small_cluster(managers=3) as cluster:
        cluster.members.members[2] = replace(cluster.members.members[2], is_reachable=False)

        await _demote(cluster, "m3")

        assert cluster.node("m3").spec.Role == "worker"


async def test_manager_without_a_member_in_raft_can_be_demoted() -> None:
    """A node whose Raft member was removed recovers by a demotion and a new promotion."""
    async with small_cluster(managers=2) as cluster:
        del cluster.members.members[1]

        await _demote(cluster, "m2")

        assert cluster.node("m2").spec.Role == "worker"


async def test_node_without_an_engine_stays_drained() -> None:
    """Tasks on it would wait for an agent that does not exist."""
    described = NodeDescription(Engine=EngineDescription(Plugins=[NO_ENGINE]))
    async with small_cluster(managers=1) as cluster:
        arrival = Registration(description=described, address="192.0.2.1")
        await cluster.change_node("m1", lambda node: mark_ready(node, arrival))
        spec = cluster.node("m1").spec
        assert spec.Availability == "drain"

        with pytest.raises(NodeWithoutEngine):
            await update_node(
                cluster.env, "m1", _version(cluster, "m1"), replace(spec, Availability="active")
            )
        labelled = replace(spec, Labels={"zone": "a"})
        await update_node(cluster.env, "m1", _version(cluster, "m1"), labelled)

        assert labelled == cluster.node("m1").spec


async def test_role_and_availability_are_case_insensitive() -> None:
    async with small_cluster(workers=1) as cluster:
        spec = NodeSpec(Role="Worker", Availability="DRAIN")

        await update_node(cluster.env, "w1", _version(cluster, "w1"), spec)

        assert cluster.node("w1").spec == NodeSpec(Role="worker", Availability="drain")
