"""Cluster configurations, and simple and joint changes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.core.raft.errors import ChangeRefused
from manager.core.raft.members import Configuration, change, from_conf_state
from manager.core.raft.messages import (
    ChangeKind,
    ConfChange,
    ConfChangeSingle,
    ConfState,
    Transition,
    decode_change,
    encode_change,
)

_STEPS = st.lists(
    st.builds(ConfChangeSingle, st.sampled_from(ChangeKind), st.integers(0, 5)), max_size=4
).map(tuple)
_CHANGES = st.builds(ConfChange, _STEPS, st.sampled_from(Transition))
_SINGLE_VOTER = Configuration(voters=frozenset({1}))


def _is_quorum(members: Configuration, subset: frozenset[int]) -> bool:
    return all(
        2 * len(half & subset) > len(half) for half in (members.voters, members.outgoing) if half
    )


@given(st.lists(_CHANGES, max_size=6))
def test_quorums_before_and_after_a_change_overlap(changes: list[ConfChange]) -> None:
    """So two leaders of one term cannot be elected while a change propagates (raft §6)."""
    members = _SINGLE_VOTER
    for conf_change in changes:
        try:
            after = change(members, conf_change)
        except ChangeRefused:
            continue
        voters = sorted(members.all_voters() | after.all_voters())
        for bits in range(2 ** len(voters)):
            subset = frozenset(id_ for position, id_ in enumerate(voters) if bits >> position & 1)
            rest = frozenset(voters) - subset
            assert not (_is_quorum(members, subset) and _is_quorum(after, rest))
        assert not after.learners & after.all_voters()
        assert after.learners_next <= after.outgoing
        assert from_conf_state(after.conf_state()) == after
        members = after


@pytest.mark.parametrize(
    "conf",
    [
        ConfState(voters=(1,), learners=(1,)),
        ConfState(voters=(1,), learners_next=(2,)),
        ConfState(voters=(1,), auto_leave=True),
        ConfState(voters=(1,), voters_outgoing=(2,), learners=(2,)),
    ],
)
def test_inconsistent_conf_state_is_rejected(conf: ConfState) -> None:
    """It can only come from corruption."""
    with pytest.raises(ChangeRefused):
        from_conf_state(conf)


def test_demoted_voter_votes_until_the_joint_configuration_ends() -> None:
    """Its vote is part of the outgoing majority."""
    before = Configuration(voters=frozenset({1, 2, 3}))
    demote = ConfChange(
        (ConfChangeSingle(ChangeKind.ADD_LEARNER, 3),), transition=Transition.EXPLICIT
    )

    joint = change(before, demote)
    after = change(joint, ConfChange())

    assert (frozenset({3}), frozenset()) == (joint.learners_next, joint.learners)
    assert Configuration(voters=frozenset({1, 2}), learners=frozenset({3})) == after


@pytest.mark.parametrize(
    ("transition", "count", "is_joint", "is_automatic"),
    [
        (Transition.AUTO, 1, False, True),
        (Transition.AUTO, 2, True, True),
        (Transition.IMPLICIT, 1, True, True),
        (Transition.EXPLICIT, 1, True, False),
    ],
)
def test_transition_selects_simple_or_joint_consensus(
    transition: Transition, count: int, is_joint: bool, is_automatic: bool
) -> None:
    """A change with several steps always needs a joint configuration."""
    steps = tuple(ConfChangeSingle(ChangeKind.ADD_VOTER, id_) for id_ in range(2, 2 + count))

    after = change(_SINGLE_VOTER, ConfChange(steps, transition))

    assert is_joint == after.is_joint()
    assert (is_joint and is_automatic) == after.auto_leave


@given(_CHANGES)
def test_conf_change_round_trips_through_encoding(conf_change: ConfChange) -> None:
    assert conf_change == decode_change(encode_change(conf_change))


def test_leave_joint_change_encodes_as_empty_data() -> None:
    """So the size limits never reject it."""
    assert b"" == encode_change(ConfChange())
    assert decode_change(b"").is_leave()
