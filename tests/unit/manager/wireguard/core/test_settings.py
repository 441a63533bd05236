"""Updates of the swarm's labels cannot turn WireGuard off, or break it."""

import pytest

from manager.ca.local_issuer import LocalIssuer
from manager.swarm.init import new_cluster
from manager.swarm.update import RotationFlags, update_swarm
from manager.wireguard import operations
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict
from skep.api.types.swarm import SwarmInitRequest, SwarmSpec
from tests.fakes.wireguard_cluster import wireguard_cluster


async def write_labels(world, labels):
    version = world.store.view().clusters.require("c1").meta.version_index
    await update_swarm(world.env, version, SwarmSpec(Labels=labels), RotationFlags())
    return world.store.view().clusters.require("c1").spec.Labels


async def test_update_without_the_labels_keeps_them():
    labels = {"skep.wireguard": "on", "skep.wireguard.port": "4500"}
    async with wireguard_cluster() as world:
        await write_labels(world, labels | {"team": "a"})
        await world.settle(lambda: world.status.IsEncrypted)

        assert await write_labels(world, {"site": "b"}) == labels | {"site": "b"}


@pytest.mark.parametrize(
    ("labels", "advice"),
    [
        ({"skep.wireguard": "off"}, "run `skep wireguard disable`"),
        ({"skep.wireguard": "No"}, "run `skep wireguard disable`"),
        ({"skep.wireguard": ""}, "run `skep wireguard disable`"),
        ({"skep.wireguard.port": "4500"}, "port cannot change while traffic uses it"),
    ],
)
async def test_update_that_would_end_the_encryption_is_refused(labels, advice):
    async with wireguard_cluster() as world:
        await world.enable()
        with pytest.raises(Conflict, match=advice):
            await write_labels(world, labels)


async def test_enabling_names_the_node_that_is_too_old():
    async with wireguard_cluster() as world:
        await world.agents["w2"].register(version=2)
        for attempt in (
            operations.enable(world.env, None),
            write_labels(world, {"skep.wireguard": "yes"}),
        ):
            with pytest.raises(Conflict, match=r"upgrade or remove host-w2$"):
                await attempt


async def test_port_of_the_overlays_is_refused():
    async with wireguard_cluster() as world:
        with pytest.raises(InvalidSpec, match="overlay networks use UDP port 4789"):
            await operations.enable(world.env, 4789)


def test_cluster_that_is_created_with_the_label_is_encrypted_from_the_start():
    request = SwarmInitRequest(Spec=SwarmSpec(Labels={"skep.wireguard": "true"}))
    assert new_cluster("c1", request, LocalIssuer()).wireguard.phase == "on"
