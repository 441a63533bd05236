"""Removing a Raft member must keep the quorum."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from manager.raft.core.managers import can_remove_member
from tests.fakes.membership import member


@given(st.lists(st.booleans(), min_size=1, max_size=7), st.data())
def test_member_can_be_removed_only_if_the_rest_has_a_quorum(
    reachable: list[bool], data: st.DataObject
) -> None:
    members = [
        member(number, f"m{number}", is_reachable=is_reachable)
        for number, is_reachable in enumerate(reachable, 1)
    ]
    removed = data.draw(st.sampled_from(members))

    remaining = [other for other in members if other is not removed]
    alive = sum(bool(other.is_reachable) for other in remaining)
    assert can_remove_member(members, removed.raft_id) == (2 * alive > len(remaining))


def test_learner_can_always_be_removed() -> None:
    members = [member(1, "m1"), member(2, "m2", is_learner=True, is_reachable=False)]

    assert can_remove_member(members, 2)
    assert not can_remove_member(members, 1)
