"""Leadership transfer."""

from __future__ import annotations

import pytest

from manager.raft.core.errors import ProposalDropped
from manager.raft.core.messages import ConfChange, ConfChangeKind, ConfChangeSingle, MessageKind
from tests.fakes.raft_members import RaftGroup


def test_leadership_is_transferred_to_the_named_member() -> None:
    """The transfer skips the pre-vote, and works within the old leader's lease."""
    cluster = RaftGroup(pre_vote=True)
    cluster.elect(1)

    cluster[1].transfer_leader(3)
    cluster.settle()

    assert cluster.leaders() == [3]


def test_follower_forwards_a_transfer_request() -> None:
    cluster = RaftGroup()
    cluster.elect(1)

    cluster[2].transfer_leader(3)
    cluster.settle()

    assert cluster.leaders() == [3]


def test_lagging_transferee_catches_up_first() -> None:
    """It could not win otherwise."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(3)
    cluster[1].propose(b"a")
    cluster.settle()

    cluster[1].transfer_leader(3)
    cluster.settle()
    is_waiting = cluster.leaders() == [1]
    cluster.heal()
    cluster.tick(1, 3)

    assert is_waiting
    assert cluster.leaders() == [3]
    assert cluster.data(3) == [b"a"]


def test_transfer_drops_proposals_and_times_out() -> None:
    """Clients wait at most one election timeout."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.is_lost = lambda message: message.kind is MessageKind.TIMEOUT_NOW
    cluster[1].transfer_leader(3)
    cluster.settle()

    with pytest.raises(ProposalDropped, match="being transferred"):
        cluster[1].propose(b"a")
    cluster.tick(1, 10)
    cluster[1].propose(b"b")
    cluster.settle()

    assert cluster.data(2) == [b"b"]


@pytest.mark.parametrize("to", [1, 4, 9])
def test_transfer_to_self_learner_or_non_member_is_ignored(to: int) -> None:
    cluster = RaftGroup(learners=(4,))
    cluster.elect(1)

    cluster[1].transfer_leader(to)
    cluster.settle()

    assert cluster[1].status().lead_transferee == 0
    assert cluster.leaders() == [1]


def test_transfer_to_another_replaces_the_first() -> None:
    """The last request wins; repeating a request changes nothing."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.is_lost = lambda message: message.kind is MessageKind.TIMEOUT_NOW

    for to in (3, 3, 2):
        cluster[1].transfer_leader(to)
        cluster.settle()

    sent = [message.to for message in cluster.sent if message.kind is MessageKind.TIMEOUT_NOW]
    assert sent == [3, 2]
    assert cluster[1].status().lead_transferee == 2


def test_transfer_to_a_removed_member_is_aborted() -> None:
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(3)
    cluster[1].propose_conf_change(ConfChange((ConfChangeSingle(ConfChangeKind.REMOVE, 3),)))
    cluster[1].transfer_leader(3)

    cluster.settle()

    assert cluster[1].status().lead_transferee == 0


def test_transfer_without_a_leader_is_dropped() -> None:
    cluster = RaftGroup()

    cluster[2].transfer_leader(3)
    cluster.settle()

    assert cluster.leaders() == []
