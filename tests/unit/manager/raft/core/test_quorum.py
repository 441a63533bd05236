"""Quorum arithmetic."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from manager.raft.core.quorum import (
    MAX_INDEX,
    VoteResult,
    committed_index,
    joint_committed_index,
    joint_vote_result,
    vote_result,
)

_VOTERS = st.frozensets(st.integers(1, 9), max_size=7)
_INDEXES = st.dictionaries(st.integers(1, 9), st.integers(0, 12))
_VOTES = st.dictionaries(st.integers(1, 9), st.booleans())


@given(_VOTERS, _INDEXES)
def test_committed_index_is_the_highest_that_a_majority_has(
    voters: frozenset[int], indexes: dict[int, int]
) -> None:
    """The result matches counting the voters index by index (raft §5.3)."""

    def has_majority(index: int) -> bool:
        return sum(indexes.get(id_, 0) >= index for id_ in voters) * 2 > len(voters)

    actual = committed_index(voters, lambda id_: indexes.get(id_, 0))

    assert (max(i for i in range(13) if has_majority(i)) if voters else MAX_INDEX) == actual


@given(_VOTERS, _VOTES)
def test_vote_is_pending_while_missing_votes_could_change_it(
    voters: frozenset[int], votes: dict[int, bool]
) -> None:

    def wins(missing: bool) -> bool:
        return sum(votes.get(id_, missing) for id_ in voters) * 2 > len(voters) or not voters

    actual = vote_result(voters, votes)

    if wins(missing=False):
        assert VoteResult.WON is actual
    else:
        assert (VoteResult.PENDING if wins(missing=True) else VoteResult.LOST) is actual


@given(_VOTERS, _VOTERS, _INDEXES, _VOTES)
def test_joint_quorum_needs_both(
    voters: frozenset[int],
    outgoing: frozenset[int],
    indexes: dict[int, int],
    votes: dict[int, bool],
) -> None:
    """A joint configuration agrees when each half does (raft §6)."""

    def matched(id_: int) -> int:
        return indexes.get(id_, 0)

    both = {vote_result(voters, votes), vote_result(outgoing, votes)}

    committed = joint_committed_index(voters, outgoing, matched)

    assert committed <= committed_index(voters, matched)
    assert committed <= committed_index(outgoing, matched)
    assert (joint_vote_result(voters, outgoing, votes) is VoteResult.WON) == (
        both == {VoteResult.WON}
    )
    assert (joint_vote_result(voters, outgoing, votes) is VoteResult.LOST) == (
        VoteResult.LOST in both
    )
