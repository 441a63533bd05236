"""Members that a quorum can spare."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from manager.core.member import can_remove_member
from tests.fakes.membership import member


@given(st.lists(st.booleans(), min_size=1, max_size=7), st.data())
def test_a_member_is_spared_only_if_the_others_are_a_quorum(
    reachable: list[bool], data: st.DataObject
) -> None:
    members = [
        member(number, f"m{number}", is_reachable=is_there)
        for number, is_there in enumerate(reachable, 1)
    ]
    going = data.draw(st.sampled_from(members))

    staying = [each for each in members if each is not going]
    alive = sum(bool(each.is_reachable) for each in staying)
    assert can_remove_member(members, going.raft_id) == (2 * alive > len(staying))


def test_learner_can_always_be_spared() -> None:
    members = [member(1, "m1"), member(2, "m2", is_learner=True, is_reachable=False)]

    assert can_remove_member(members, 2)
    assert not can_remove_member(members, 1)
