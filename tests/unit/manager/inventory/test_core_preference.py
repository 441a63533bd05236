"""A new task prefers the node that has its volume, under the leader's real loops."""

from __future__ import annotations

from collections import Counter

import pytest
from msgspec.structs import replace

from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.containers import VolumeOptions
from skep.api.types.tasks import PlacementPreference, SpreadOver
from tests.stateful.cluster import NODES
from tests.stateful.specs import with_container
from tests.unit.manager.inventory.world import (
    change_node,
    create,
    get_nodes,
    report,
    update,
    with_placement,
    with_volume,
)
from tests.unit.manager.orchestrator.core.world import replicas, spec


def crowd(cluster, node_id):
    """Make a node the last choice by its load."""
    filler = replace(spec(replicas(5)), Name=f"filler-{node_id}")
    create(cluster, with_placement(filler, Constraints=[f"node.id=={node_id}"]))


def test_first_task_starts_on_the_node_that_has_reported_its_volume(cluster) -> None:
    crowd(cluster, "w3")
    report(cluster, "w3", "data")

    create(cluster, with_volume())

    assert get_nodes(cluster) == {1: "w3"}


@pytest.mark.parametrize(
    ("service", "storage"), [(with_volume(), "shared"), (with_volume(ReadOnly=True), "local")]
)
def test_shared_or_read_only_volume_attracts_no_task(cluster, service, storage) -> None:
    crowd(cluster, "w3")
    report(cluster, "w3", "data", Storage=storage)

    create(cluster, service)

    assert get_nodes(cluster) == {1: "w1"}


@pytest.mark.parametrize(
    "ports", [[], [PortConfig(TargetPort=1, PublishedPort=1, PublishMode="host")]]
)
def test_update_stays_with_the_copy_that_the_slot_used_last(cluster, ports) -> None:
    service = replace(with_volume(), EndpointSpec=EndpointSpec(Ports=ports))
    create(cluster, service)
    crowd(cluster, "w1")
    report(cluster, "w2", "data", CreatedAt="2030-01-01T00:00:00Z")

    update(cluster, with_container(service, Image="web:2"))

    assert get_nodes(cluster) == {1: "w1"}


def test_each_slot_returns_to_its_own_volume(cluster) -> None:
    report(cluster, "w3", "data-1")
    report(cluster, "w1", "data-3")

    create(cluster, with_volume(count=3, source="data-{{.Task.Slot}}"))

    assert get_nodes(cluster) == {1: "w3", 2: "w2", 3: "w1"}


def test_replicas_still_spread_over_all_nodes(cluster) -> None:
    report(cluster, "w3", "data")

    create(cluster, with_volume(count=6))

    assert Counter(get_nodes(cluster).values()) == dict.fromkeys(NODES, 2)


def test_replicas_still_spread_over_labels(cluster) -> None:
    for node_id, zone in zip(NODES, "abb", strict=True):
        change_node(cluster, node_id, Labels={"zone": zone})
    report(cluster, "w2", "data-2")
    report(cluster, "w3", "data-1")
    preferences = [PlacementPreference(Spread=SpreadOver(SpreadDescriptor="node.labels.zone"))]

    service = with_volume(count=2, source="data-{{.Task.Slot}}")
    create(cluster, with_placement(service, Preferences=preferences))

    assert get_nodes(cluster) in ({1: "w3", 2: "w1"}, {1: "w1", 2: "w2"})


def test_constraint_and_drain_override_the_preference(cluster) -> None:
    create(cluster, with_volume())

    update(cluster, with_placement(with_volume(), Constraints=["node.id!=w1"]))
    constrained = get_nodes(cluster)
    change_node(cluster, "w2", Availability="drain")
    cluster.wait(20)

    assert (constrained, get_nodes(cluster)) == ({1: "w2"}, {1: "w3"})


def test_task_waits_until_its_node_has_reached_a_new_leader(cluster) -> None:
    report(cluster, "w3", "data")
    cluster.cut_off("w3", loses_power=False)
    cluster.replace_leader(0.1, from_snapshot=True)

    create(cluster, with_volume())
    cluster.reconnect("w3")
    cluster.wait(3)

    assert get_nodes(cluster) == {1: "w3"}


def test_task_does_not_wait_for_a_node_that_stays_away(cluster) -> None:
    report(cluster, "w3", "data")
    cluster.cut_off("w3", loses_power=True)
    cluster.replace_leader(0.1, from_snapshot=False)

    create(cluster, with_volume())
    cluster.wait(90)

    assert get_nodes(cluster) == {1: "w1"}


@pytest.mark.parametrize(
    ("labels", "nodes"), [({}, {"w1"}), ({"skep.volume": "cache"}, {"w1", "w2"})]
)
def test_rebalancing_moves_a_task_only_off_a_cache(cluster, labels, nodes) -> None:
    for node_id in ("w2", "w3"):
        change_node(cluster, node_id, Availability="pause")
    service = with_volume(count=3, VolumeOptions=VolumeOptions(Labels=labels))
    create(cluster, replace(service, Labels={"skep.rebalance": "auto"}))

    change_node(cluster, "w2", Availability="active")
    cluster.wait(60)

    assert set(get_nodes(cluster).values()) == nodes
