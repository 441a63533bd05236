"""Quorum calculations for majority and joint configurations: commit indexes and vote results.

An empty set of voters accepts everything. Outside a joint configuration, `outgoing` is empty.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Mapping

MAX_INDEX = 2**64 - 1


class VoteResult(enum.Enum):
    """The result of a vote."""

    PENDING = "pending"
    LOST = "lost"
    WON = "won"


def committed_index(voters: Collection[int], match_index_of: Callable[[int], int]) -> int:
    """Return the highest index replicated on a majority; MAX_INDEX if there are no voters.

    `match_index_of` returns the index that a voter is known to have, 0 if unknown.
    """
    if not voters:
        return MAX_INDEX
    indexes = sorted(map(match_index_of, voters))
    return indexes[(len(indexes) - 1) // 2]


def joint_committed_index(
    voters: Collection[int], outgoing: Collection[int], match_index_of: Callable[[int], int]
) -> int:
    """Return the highest index replicated on a majority of both sets."""
    index = committed_index(voters, match_index_of)
    return min(index, committed_index(outgoing, match_index_of)) if outgoing else index


def vote_result(voters: Collection[int], votes: Mapping[int, bool]) -> VoteResult:
    """Return the result among `voters`; voters missing from `votes` have not voted yet."""
    if not voters:
        return VoteResult.WON
    quorum = len(voters) // 2 + 1
    cast_votes = list(map(votes.get, voters))
    granted, missing = cast_votes.count(True), cast_votes.count(None)
    if granted >= quorum:
        return VoteResult.WON
    return VoteResult.PENDING if granted + missing >= quorum else VoteResult.LOST


def joint_vote_result(
    voters: Collection[int], outgoing: Collection[int], votes: Mapping[int, bool]
) -> VoteResult:
    """Return the result of a vote that needs majorities of both sets."""
    if not outgoing:
        return vote_result(voters, votes)
    results = {vote_result(voters, votes), vote_result(outgoing, votes)}
    if VoteResult.LOST in results:
        return VoteResult.LOST
    return VoteResult.PENDING if VoteResult.PENDING in results else VoteResult.WON
