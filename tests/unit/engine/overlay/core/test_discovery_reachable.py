"""The filter that removes unreachable targets from a service."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.overlay.core.discovery import filter_targets
from skep.api.types.networking.gateway import HttpRoute, Split
from skep.api.types.networking.overlay import Member, OverlayService


def filter_weights(
    targets: dict[str, int], unreachable: set[str], canaries=(), http: HttpRoute | None = None
) -> dict[str, int]:
    """Filter targets, each of which is on a node of its own name."""
    members = {id_: Member(id=id_, addresses=(), node_address=id_) for id_ in targets}
    service = OverlayService(id="s", names=("s",), targets=targets, http=http)
    return dict(filter_targets(service, members, unreachable, canaries).targets)


@pytest.mark.parametrize(
    ("targets", "unreachable", "expected"),
    [
        ({"a": 1, "b": 1, "c": 1}, {"b"}, {"a": 1, "c": 1}),
        ({"a": 1, "b": 1}, {"a", "b"}, {"a": 1, "b": 1}),
        ({"old": 1, "new": 0}, {"old"}, {"old": 1, "new": 0}),
        ({"a": 1, "b": 1, "new": 0}, {"b"}, {"a": 1, "new": 0}),
        ({"a": 9, "b": 9, "new": 2}, {"new"}, {"a": 1, "b": 1}),
        ({"a": 9, "b": 9, "new": 2}, {"b"}, {"a": 9, "new": 1}),
    ],
)
def test_unreachable_targets_are_removed_while_one_with_a_weight_remains(
    targets, unreachable, expected
) -> None:
    assert filter_weights(targets, unreachable) == expected


def test_sides_with_equal_weights_keep_their_shares() -> None:
    targets = {"a": 1, "b": 1, "c": 1, "new": 1}
    http = HttpRoute(port=80, split=Split(period="p", share=25, canaries=("new",)))

    assert filter_weights(targets, {"b", "c"}, {"new"}) == {"a": 3, "new": 1}
    assert filter_weights(targets, {"b", "c"}, http=http) == {"a": 3, "new": 1}


SIDE = st.tuples(st.integers(1, 8), st.integers(0, 8), st.integers(1, 50))


@given(SIDE, SIDE)
def test_canary_keeps_its_share(canary, stable) -> None:
    """A side is its numbers of kept and lost targets, and their weight."""
    targets = {
        f"{name}-{'kept' if number < kept else 'lost'}-{number}": weight
        for name, (kept, lost, weight) in {"new": canary, "old": stable}.items()
        for number in range(kept + lost)
    }
    canaries = {id_ for id_ in targets if id_.startswith("new")}

    def share(weights: dict[str, int]) -> float:
        return sum(weights.get(id_, 0) for id_ in canaries) / sum(weights.values())

    weights = filter_weights(targets, {id_ for id_ in targets if "lost" in id_}, canaries)

    assert weights.keys() == {id_ for id_ in targets if "kept" in id_}
    assert share(weights) == pytest.approx(share(targets), abs=0.0021)
