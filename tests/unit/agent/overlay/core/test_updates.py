"""Merging overlay updates that arrive faster than they can be applied."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from agent.overlay.core.updates import merge_updates
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayService,
    OverlayUpdate,
    TargetsChange,
)


def member(name: str, address: str = "10.0.1.2") -> Member:
    """Return an endpoint."""
    return Member(id=name, addresses=(address,), node_id="n", node_address="10.9.0.1")


def service(*targets: str) -> OverlayService:
    """Return a service."""
    return OverlayService(id="s", names=("s",), targets=dict.fromkeys(targets, 1))


def test_later_update_wins_for_each_member_and_service() -> None:
    first = NetworkUpdate(
        network_id="a",
        members=(member("x"), member("y")),
        removed_members=("z",),
        services=(service("x"),),
    )
    second = NetworkUpdate(
        network_id="a",
        members=(member("z"), member("y", "10.0.1.3")),
        removed_members=("x",),
        services=(service("y"),),
    )

    merged = merge_updates(
        OverlayUpdate(networks=(first,), sequence=1), OverlayUpdate(networks=(second,), sequence=2)
    )

    (update,) = merged.networks
    assert {endpoint.id: endpoint.addresses[0] for endpoint in update.members} == {
        "y": "10.0.1.3",
        "z": "10.0.1.2",
    }
    assert update.removed_members == ("x",)
    assert update.services == (service("y"),)
    assert merged.sequence == 2


def test_changes_are_merged_into_complete_network() -> None:
    """A complete network may arrive in several messages."""
    full = NetworkUpdate(network_id="a", network=ClusterNetwork(ID="a"), members=(member("x"),))
    first = OverlayUpdate(is_complete=True, networks=(full,), sequence=1)
    more = NetworkUpdate(network_id="a", members=(member("y"),), removed_services=("s",))

    merged = merge_updates(first, OverlayUpdate(networks=(more,), sequence=2))

    (update,) = merged.networks
    assert merged.is_complete
    assert update.network is not None
    assert [endpoint.id for endpoint in update.members] == ["x", "y"]


def test_removed_or_recreated_network_discards_earlier_changes() -> None:
    first = OverlayUpdate(networks=(NetworkUpdate(network_id="a", members=(member("x"),)),))
    removed = OverlayUpdate(networks=(NetworkUpdate(network_id="a", is_gone=True),))
    back = NetworkUpdate(network_id="a", network=ClusterNetwork(ID="a"), members=(member("y"),))

    assert merge_updates(first, removed).networks == removed.networks
    assert merge_updates(
        merge_updates(first, removed), OverlayUpdate(networks=(back,))
    ).networks == (back,)


def test_complete_update_replaces_everything() -> None:
    """Networks that it does not name are gone."""
    first = OverlayUpdate(networks=(NetworkUpdate(network_id="a", members=(member("x"),)),))
    complete = OverlayUpdate(is_complete=True, sequence=9)

    assert merge_updates(first, complete) == complete


NAMES = st.sets(st.sampled_from("abcd"), max_size=3)
STEPS = st.lists(
    st.one_of(
        NAMES.map(lambda names: NetworkUpdate(network_id="a", services=(service(*sorted(names)),))),
        st.builds(
            lambda added, removed: NetworkUpdate(
                network_id="a",
                targets=(
                    TargetsChange(
                        service_id="s",
                        targets=dict.fromkeys(sorted(added), 1),
                        removed=tuple(sorted(removed - added)),
                    ),
                ),
            ),
            NAMES,
            NAMES,
        ),
    ),
    min_size=1,
    max_size=5,
)


@given(STEPS)
def test_merged_updates_give_same_targets_as_sequential_ones(
    steps: list[NetworkUpdate],
) -> None:
    """Whole services and changes of targets, in any order."""
    before = {"a", "d"}
    one_by_one = set(before)
    for step in steps:
        one_by_one = after(one_by_one, step)

    merged = OverlayUpdate(networks=(steps[0],))
    for step in steps[1:]:
        merged = merge_updates(merged, OverlayUpdate(networks=(step,)))

    assert one_by_one == after(before, merged.networks[0])


def after(targets: set[str], update: NetworkUpdate) -> set[str]:
    """Return the targets that a service has after an update."""
    for full in update.services:
        targets = set(full.targets)
    for change in update.targets:
        targets = (targets | change.targets.keys()) - set(change.removed)
    return targets
