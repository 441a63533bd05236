"""Linearizable reads."""

from __future__ import annotations

import pytest

from manager.raft.core.config import ReadMode
from manager.raft.core.errors import ProposalDropped
from manager.raft.core.messages import (
    ConfState,
    Entry,
    HardState,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import RaftGroup, SingleMember, initial_log, message


def test_read_waits_until_a_quorum_confirms_the_leader() -> None:
    """A leader that was deposed without knowing it must not serve reads (thesis §6.4)."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(1)

    cluster[1].read_index(b"r")
    cluster.settle()
    before = list(cluster.reads[1])
    cluster.heal()
    cluster.tick(1)

    assert before == []
    assert cluster.reads[1] == [(2, b"r")]


def test_follower_forwards_read_index_to_the_leader() -> None:
    """So any member can serve reads."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster[1].propose(b"a")
    cluster.settle()

    cluster[3].read_index(b"r")
    cluster.settle()

    assert cluster.reads[3] == [(3, b"r")]
    assert cluster.reads[1] == []


def test_two_members_may_use_the_same_read_context() -> None:
    cluster = RaftGroup()
    cluster.elect(1)

    cluster[2].read_index(b"r")
    cluster[3].read_index(b"r")
    cluster.settle()

    assert [(2, b"r")] == cluster.reads[2] == cluster.reads[3]


def test_confirmation_releases_all_earlier_reads() -> None:
    """One round of heartbeats serves many reads."""
    lone = SingleMember()
    lone.become_leader()
    lone.step(message(MessageKind.APPEND_REPLY, term=2, index=2))
    for context in (b"a", b"b", b"c"):
        lone.raft.read_index(context)
    heartbeats = [sent for sent in lone.drain() if sent.to == 2]

    lone.raft.step(message(MessageKind.HEARTBEAT_REPLY, term=2, context=heartbeats[1].context))

    reads = lone.raft.ready().read_states
    assert [read.context for read in reads] == [b"a", b"b"]


def test_heartbeat_reply_of_one_member_counts_once() -> None:
    """Three replies of one member are not a quorum of five."""
    cluster = RaftGroup(voters=5)
    cluster.elect(1)
    cluster.is_lost = lambda sent: sent.kind is MessageKind.HEARTBEAT and sent.to != 2
    for _ in range(3):
        cluster[1].read_index(b"r")
        cluster.settle()

    assert cluster.reads[1] == []


def test_read_waits_for_the_first_commit_of_the_term() -> None:
    """Before that, the leader may not know a former leader's commit index."""
    cluster = RaftGroup()
    cluster.is_lost = lambda sent: sent.kind is MessageKind.APPEND
    cluster.elect(1)

    cluster[1].read_index(b"r")
    cluster.settle()
    before = list(cluster.reads[1])
    cluster.heal()
    cluster.tick(1, 2)

    assert before == []
    assert cluster.reads[1] == [(2, b"r")]


def test_single_voter_too_waits_for_its_first_commit() -> None:
    """Its commit index may have been lost in a crash, after it was acknowledged."""
    meta = SnapshotMeta(index=1, term=1, conf=ConfState(voters=(1,)))
    log = MemoryLog(HardState(term=1, commit=1), Snapshot(meta=meta), [Entry(term=1, index=2)])
    lone = SingleMember(log)
    lone.raft.campaign()
    lone.raft.ready()
    lone.raft.advance()

    lone.raft.read_index(b"r")
    before = lone.raft._state.read_states
    lone.log.append(lone.raft.ready().entries)
    lone.raft.advance()

    assert before == []
    assert [(read.index, read.context) for read in lone.raft.ready().read_states] == [(3, b"r")]


def test_pending_reads_are_dropped_when_leadership_is_lost() -> None:
    """The caller retries with the new leader."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(1)
    cluster[1].read_index(b"r")
    cluster.tick(1, 30)
    cluster.heal()
    cluster.tick(2, 30)
    cluster.tick(2, 3)

    assert cluster.reads[1] == []


def test_read_without_a_leader_is_refused() -> None:
    with pytest.raises(ProposalDropped, match="no leader"):
        SingleMember().raft.read_index(b"r")


def test_lease_read_needs_no_heartbeat_round() -> None:
    cluster = RaftGroup(read_mode=ReadMode.LEASE)
    cluster.elect(1)
    cluster.isolate(1)

    cluster[1].read_index(b"r")
    cluster.settle()

    assert cluster.reads[1] == [(2, b"r")]


def test_lease_ends_when_leadership_is_transferred() -> None:
    """The next leader is elected within the lease."""
    cluster = RaftGroup(read_mode=ReadMode.LEASE)
    cluster.elect(1)
    cluster.is_lost = lambda sent: sent.kind is MessageKind.TIMEOUT_NOW
    cluster[1].transfer_leader(2)
    cluster.settle()
    cluster.isolate(1)

    cluster[1].read_index(b"r")
    cluster.settle()

    assert cluster.reads[1] == []


def test_follower_keeps_the_lease_that_it_granted() -> None:
    """Forgetting the leader would let it vote within the lease."""
    cluster = RaftGroup(read_mode=ReadMode.LEASE)
    cluster.elect(1)

    cluster[2].forget_leader()

    assert cluster[2].status().soft_state.leader == 1


def test_removed_leader_does_not_serve_reads_for_a_single_voter() -> None:
    """The remaining voter decides; the leader is no longer a voter."""
    lone = SingleMember(initial_log((1, 2)), step_down_on_removal=False)
    lone.become_leader()
    lone.step(message(MessageKind.APPEND_REPLY, term=2, index=2))
    members = lone.raft._state.tracker.config
    lone.raft._state.switch_to_config(type(members)(voters=frozenset({2})))

    lone.raft.read_index(b"r")

    assert lone.raft._state.read_states == []


def test_read_sent_to_a_deposed_leader_is_not_served_in_its_next_term() -> None:
    """Its commit index at that time may be below entries that others had acknowledged."""
    cluster = RaftGroup(check_quorum=False)
    cluster.elect(1)
    cluster.isolate(1)
    cluster.elect(2)
    cluster[2].propose(b"a")
    cluster.settle()
    cluster[1].read_index(b"r")
    cluster.settle()
    cluster.heal()
    cluster.tick(2, 2)

    cluster.elect(1)
    cluster.tick(1, 3)

    assert cluster.reads[1] == []


def record_messages(cluster: RaftGroup) -> list[tuple[MessageKind, int]]:
    """Return a list that gets the kind and receiver of each further message."""
    sent: list[tuple[MessageKind, int]] = []
    cluster.is_lost = lambda message: bool(sent.append((message.kind, message.to)))
    return sent


def test_thrifty_read_of_a_follower_takes_one_round_trip_among_three() -> None:
    cluster = RaftGroup(thrifty_reads=True)
    cluster.elect(1)
    sent = record_messages(cluster)

    cluster[3].read_index(b"r")
    cluster.settle()

    assert cluster.reads[3] == [(2, b"r")]
    assert sent == [(MessageKind.READ_INDEX, 1), (MessageKind.READ_INDEX_REPLY, 3)]


def test_thrifty_read_of_a_follower_needs_a_third_member_among_five() -> None:
    cluster = RaftGroup(voters=5, thrifty_reads=True)
    cluster.elect(1)
    cluster.is_lost = lambda sent: sent.kind is MessageKind.HEARTBEAT and sent.to != 2

    cluster[2].read_index(b"r")
    cluster.settle()

    assert cluster.reads[2] == []


def test_follower_in_a_later_term_discards_the_read_index_of_a_deposed_leader() -> None:
    cluster = RaftGroup(check_quorum=False, thrifty_reads=True)
    cluster.elect(1)
    cluster[3].read_index(b"r")
    cluster.isolate(1)
    cluster.elect(2)

    cluster[3].step(message(MessageKind.READ_INDEX_REPLY, to=3, sender=1, term=2, context=b"r"))
    cluster.settle()

    assert cluster.reads[3] == []


def test_thrifty_read_of_the_leader_asks_only_the_last_quorum() -> None:
    cluster = RaftGroup(thrifty_reads=True)
    cluster.elect(1)
    cluster[1].read_index(b"a")
    cluster.settle()
    sent = record_messages(cluster)

    cluster[1].read_index(b"b")
    cluster.settle()

    assert cluster.reads[1] == [(2, b"a"), (2, b"b")]
    assert sent == [(MessageKind.HEARTBEAT, 2), (MessageKind.HEARTBEAT_REPLY, 1)]


def test_next_heartbeat_confirms_a_thrifty_read_whose_quorum_has_failed() -> None:
    cluster = RaftGroup(thrifty_reads=True)
    cluster.elect(1)
    cluster[1].read_index(b"a")
    cluster.settle()
    cluster.isolate(2)

    cluster[1].read_index(b"b")
    cluster.settle()
    before = list(cluster.reads[1])
    cluster.tick(1)

    assert before == [(2, b"a")]
    assert cluster.reads[1] == [(2, b"a"), (2, b"b")]


@pytest.mark.parametrize(("voters", "expected"), [(1, True), (2, False)])
def test_only_a_single_voter_is_current_without_asking(voters: int, expected: bool) -> None:
    cluster = RaftGroup(voters=voters)
    cluster.elect(1)

    assert cluster[1].is_caught_up_sole_voter() is expected
