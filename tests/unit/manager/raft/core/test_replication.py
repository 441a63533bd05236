"""Log replication and commitment."""

from __future__ import annotations

import pytest

from manager.raft.core.errors import ProposalDropped, ProposalTooLarge
from manager.raft.core.messages import (
    ConfState,
    Entry,
    EntryId,
    HardState,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.status import ProgressState, RaftRole
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import RaftGroup, SingleMember, append, initial_log, message


def _leader_of_old_entries() -> SingleMember:
    """Return a member with entries 2 and 3 of term 2 that are not committed, which leads term 5."""
    meta = SnapshotMeta(index=1, term=1, conf=ConfState(voters=(1, 2, 3)))
    entries = [Entry(term=2, index=2), Entry(term=2, index=3)]
    lone = SingleMember(MemoryLog(HardState(term=4, commit=1), Snapshot(meta=meta), entries))
    lone.become_leader()
    return lone


def test_proposals_reach_all_members_in_order() -> None:
    cluster = RaftGroup()
    cluster.elect(1)

    for data in (b"a", b"b", b"c"):
        cluster[1].propose(data)
    cluster.settle()

    assert [cluster.data(id_) for id_ in (1, 2, 3)] == [[b"a", b"b", b"c"]] * 3


def test_propose_returns_the_entry_id() -> None:
    """The proposer needs it to track the outcome."""
    lone = SingleMember()
    lone.become_leader()

    entry_id = lone.raft.propose(b"a", key=b"k")

    assert entry_id == EntryId(2, 3)
    assert lone.raft.ready().entries[-1] == Entry(term=2, index=3, data=b"a", key=b"k")


def test_follower_forwards_proposals() -> None:
    """The key is kept, so that the proposer can recognize the entry."""
    cluster = RaftGroup()
    cluster.elect(1)

    entry_id = cluster[2].propose(b"a", key=b"k")
    cluster.settle()

    assert entry_id is None
    assert cluster.applied[2][-1].key == b"k"


def test_proposal_without_a_leader_is_dropped() -> None:
    lone = SingleMember()
    with pytest.raises(ProposalDropped, match="no leader"):
        lone.raft.propose(b"a")
    lone.raft.campaign()
    with pytest.raises(ProposalDropped, match="no leader"):
        lone.raft.propose(b"a")


def test_forwarding_can_be_turned_off() -> None:
    """For a driver that forwards requests itself."""
    cluster = RaftGroup(forward_proposals=False)
    cluster.elect(1)

    with pytest.raises(ProposalDropped, match="proposal forwarding is disabled"):
        cluster[2].propose(b"a")


def test_oversized_proposal_is_rejected_on_any_member() -> None:
    """The log is unchanged."""
    cluster = RaftGroup(max_entry_bytes=10)
    cluster.elect(1)
    cluster.settle()

    for id_ in (1, 2):
        with pytest.raises(ProposalTooLarge, match="11 bytes is over the limit of 10"):
            cluster[id_].propose(b"x" * 11)
        assert not cluster[id_].has_ready()
    with pytest.raises(ProposalTooLarge):
        cluster[1].step(message(MessageKind.PROPOSE, term=0, entries=(Entry(data=b"x" * 11),)))


def test_uncommitted_data_is_bounded() -> None:
    """A leader that cannot commit must not fill its memory; the first proposal always passes."""
    cluster = RaftGroup(max_uncommitted_bytes=10)
    cluster.elect(1)
    cluster[1].propose(b"x" * 20)

    with pytest.raises(ProposalDropped, match="not committed"):
        cluster[1].propose(b"y")
    cluster.settle()
    cluster[1].propose(b"z")
    cluster.settle()

    assert cluster.data(3) == [b"x" * 20, b"z"]


def test_entries_of_former_terms_are_not_committed_by_counting() -> None:
    """A future leader may replace them although a majority has them (raft §5.4.2)."""
    lone = _leader_of_old_entries()

    lone.step(message(MessageKind.APPEND_REPLY, term=5, index=3))
    before = lone.status().hard_state.commit
    lone.step(message(MessageKind.APPEND_REPLY, term=5, index=4))

    assert (before, lone.status().hard_state.commit) == (1, 4)


def test_own_copy_counts_once_it_is_stored() -> None:
    """With one follower's acknowledgement, the leader's own write completes the majority."""
    lone = SingleMember()
    lone.become_leader()
    lone.raft.propose(b"a")

    lone.raft.step(message(MessageKind.APPEND_REPLY, term=2, index=3))
    before = lone.status().hard_state.commit
    lone.drain()

    assert (before, lone.status().hard_state.commit) == (2, 3)


def test_acknowledgement_of_an_older_term_is_ignored() -> None:
    """The acknowledged entry may have been replaced since."""
    lone = _leader_of_old_entries()

    lone.step(message(MessageKind.APPEND_REPLY, term=4, index=4))

    assert lone.status().hard_state.commit == 1
    assert lone.status().peers[2].match == 0


def test_heartbeat_commit_is_limited_to_the_match_index() -> None:
    """The receiver's log may differ after that index."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(3)
    cluster[1].propose(b"a")
    cluster.settle()
    cluster.sent.clear()

    cluster.tick(1)

    heartbeats = [outgoing for outgoing in cluster.sent if outgoing.kind is MessageKind.HEARTBEAT]
    assert {outgoing.to: outgoing.commit for outgoing in heartbeats} == {2: 3, 3: 2}


def test_acknowledgement_waits_for_the_disk() -> None:
    lone = SingleMember()
    lone.raft.step(append((1, 1), 2, 2, commit=9))

    ready = lone.raft.ready()

    assert [entry.index for entry in ready.entries] == [2, 3]
    assert ready.must_sync
    assert [(outgoing.kind, outgoing.index, outgoing.term) for outgoing in ready.messages] == [
        (MessageKind.APPEND_REPLY, 3, 2)
    ]


def test_append_before_the_commit_index_is_acknowledged_up_to_it() -> None:
    """The logs always match up to the commit index."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2, commit=3))

    sent = lone.step(append((1, 1), 2, commit=2))

    assert [(outgoing.reject, outgoing.index) for outgoing in sent] == [(False, 3)]
    assert lone.status().last_index == 3


def test_rejection_skips_back_over_terms_that_cannot_agree() -> None:
    """Backtracking takes one round per term, not per entry (raft §5.3)."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2, 2, 2))

    sent = lone.step(append((1, 5), 3, sender=3, term=3))

    assert [
        (outgoing.reject, outgoing.index, outgoing.reject_hint, outgoing.log_term)
        for outgoing in sent
    ] == [(True, 5, 1, 1)]


def test_diverged_log_is_overwritten() -> None:
    """A former leader's uncommitted entries are replaced."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(1)
    for data in (b"lost", b"lost too"):
        cluster[1].propose(data)
    cluster.settle()
    cluster[3].forget_leader()
    cluster.elect(2)
    cluster[2].propose(b"kept")
    cluster.settle()
    cluster.heal()

    cluster.tick(2, 3)

    assert [cluster.data(id_) for id_ in (1, 2, 3)] == [[b"kept"]] * 3
    assert len({member.status().last_index for member in cluster.members.values()}) == 1


def test_lost_appends_are_sent_again_after_a_heartbeat() -> None:
    """A full window of lost messages must not stop replication forever."""
    cluster = RaftGroup(max_inflight_messages=2)
    cluster.elect(1)
    cluster.isolate(3)
    for _ in range(5):
        cluster[1].propose(b"x")
        cluster.settle()
    is_full = cluster[1].status().peers[3].is_inflight_full
    cluster.heal()

    cluster.tick(1, 2)

    assert is_full
    assert cluster.data(1) == cluster.data(3)


def test_inflight_window_limits_appends() -> None:
    """Each append respects the message size, and their number respects the window."""
    lone = SingleMember(max_inflight_messages=3, max_message_bytes=60)
    lone.become_leader()
    lone.step(message(MessageKind.APPEND_REPLY, term=2, index=2))
    for _ in range(5):
        lone.raft.propose(b"x" * 30)

    sent = [outgoing for outgoing in lone.drain() if outgoing.to == 2 and outgoing.entries]

    assert [len(outgoing.entries) for outgoing in sent] == [1, 1, 1]
    more = lone.step(message(MessageKind.APPEND_REPLY, term=2, index=3))
    assert [
        outgoing.entries[0].index for outgoing in more if outgoing.to == 2 and outgoing.entries
    ] == [6]


def test_unreachable_member_is_probed() -> None:
    """The appends in flight are probably lost."""
    cluster = RaftGroup()
    cluster.elect(1)

    cluster[1].report_unreachable(2)
    cluster[1].report_unreachable(9)

    assert ProgressState.PROBE is cluster[1].status().peers[2].state
    cluster.tick(1)
    assert ProgressState.REPLICATE is cluster[1].status().peers[2].state


def test_leader_of_a_former_term_follows_the_new_one() -> None:
    """Its uncommitted entries are no obstacle."""
    lone = SingleMember()
    lone.become_leader()

    lone.step(append((1, 1), 3, term=3))

    assert RaftRole.FOLLOWER is lone.status().soft_state.role
    assert (lone.status().hard_state.term, lone.status().soft_state.leader) == (3, 2)


def test_stale_leader_gets_a_reply_with_the_newer_term() -> None:
    """Its followers ignore vote requests within the lease, so it has no other way to learn it."""
    lone = SingleMember(check_quorum=True)
    lone.step(append((1, 1), 3, term=3, sender=3))

    sent = lone.step(append((1, 1), 2, term=2))

    assert [(outgoing.kind, outgoing.to, outgoing.term) for outgoing in sent] == [
        (MessageKind.APPEND_REPLY, 2, 3)
    ]


def test_single_voter_commits_once_its_write_is_stored() -> None:
    lone = SingleMember(initial_log((1,)))
    lone.raft.campaign()
    lone.drain()
    lone.raft.propose(b"a")

    before = lone.status().hard_state.commit
    lone.drain()

    assert (before, lone.status().hard_state.commit) == (2, 3)


def test_restart_returns_unapplied_committed_entries() -> None:
    """They start after the snapshot, or after the state machine's applied index."""
    cluster = RaftGroup()
    cluster.elect(1)
    for data in (b"a", b"b"):
        cluster[1].propose(data)
    cluster.settle()

    cluster.restart(2)
    cluster.settle()
    cluster.options["applied"] = 3
    cluster.restart(3)
    cluster.settle()

    assert cluster.data(2) == [b"a", b"b"]
    assert cluster.data(3) == [b"b"]


def test_unknown_sender_of_a_reply_changes_nothing_on_a_leader() -> None:
    """A removed member may still reply."""
    lone = SingleMember()
    lone.become_leader()
    before = lone.status()

    lone.raft._dispatch(Message(kind=MessageKind.APPEND_REPLY, to=1, sender=9, term=1, index=2))
    lone.raft._dispatch(Message(kind=MessageKind.HEARTBEAT_REPLY, to=1, sender=9, term=1))

    assert before == lone.status()


def test_uncommitted_bytes_reset_in_a_new_term() -> None:
    """Earlier proposals are committed or lost by then."""
    cluster = RaftGroup(max_uncommitted_bytes=10)
    cluster.elect(1)
    cluster.isolate(1)
    cluster[1].propose(b"x" * 10)
    cluster.tick(1, 30)
    cluster.heal()
    for id_ in (2, 3):
        cluster[id_].forget_leader()
    cluster[1].campaign()
    cluster.is_lost = lambda outgoing: outgoing.kind is MessageKind.APPEND
    cluster.settle()

    entry_id = cluster[1].propose(b"y" * 10)

    assert entry_id is not None
