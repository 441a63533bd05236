"""Cluster configurations, and simple and joint changes."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.raft.core.errors import ChangeRefused
from manager.raft.core.members import Configuration, apply_change, from_conf_state
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfState,
    decode_conf_change,
    encode_conf_change,
)

_STEPS = st.lists(
    st.builds(ConfChangeSingle, st.sampled_from(ConfChangeKind), st.integers(0, 5)), max_size=4
).map(tuple)
_CHANGES = st.builds(ConfChange, _STEPS, st.sampled_from(ConfChangeTransition))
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
            after = apply_change(members, conf_change)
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
        (ConfChangeSingle(ConfChangeKind.ADD_LEARNER, 3),), transition=ConfChangeTransition.EXPLICIT
    )

    joint = apply_change(before, demote)
    after = apply_change(joint, ConfChange())

    assert (joint.learners_next, joint.learners) == (frozenset({3}), frozenset())
    assert after == Configuration(voters=frozenset({1, 2}), learners=frozenset({3}))


@pytest.mark.parametrize(
    ("transition", "count", "is_joint", "is_automatic"),
    [
        (ConfChangeTransition.AUTO, 1, False, True),
        (ConfChangeTransition.AUTO, 2, True, True),
        (ConfChangeTransition.IMPLICIT, 1, True, True),
        (ConfChangeTransition.EXPLICIT, 1, True, False),
    ],
)
def test_transition_selects_simple_or_joint_consensus(
    transition: ConfChangeTransition, count: int, is_joint: bool, is_automatic: bool
) -> None:
    """A change with several steps always needs a joint configuration."""
    steps = tuple(ConfChangeSingle(ConfChangeKind.ADD_VOTER, id_) for id_ in range(2, 2 + count))

    after = apply_change(_SINGLE_VOTER, ConfChange(steps, transition))

    assert is_joint == after.is_joint()
    assert (is_joint and is_automatic) == after.auto_leave


@given(_CHANGES)
def test_conf_change_round_trips_through_encoding(conf_change: ConfChange) -> None:
    assert conf_change == decode_conf_change(encode_conf_change(conf_change))


def test_leave_joint_change_encodes_as_empty_data() -> None:
    """So the size limits never reject it."""
    assert encode_conf_change(ConfChange()) == b""
    assert decode_conf_change(b"").is_leave()
