"""Elections: campaigning, voting, pre-votes and terms."""

from __future__ import annotations

import pytest

from manager.raft.core.candidate import CAMPAIGN_TRANSFER
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    MessageKind,
    Snapshot,
    SnapshotMeta,
    encode_conf_change,
)
from manager.raft.core.status import RaftRole
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import RaftGroup, SingleMember, append, initial_log, message

_VOTE = {"log_term": 1, "index": 1}


def test_vote_is_stored_before_it_is_sent() -> None:
    """A member that forgot its vote in a crash could vote twice (raft §5.2)."""
    lone = SingleMember()
    lone.raft.step(message(MessageKind.VOTE, **_VOTE))

    ready = lone.raft.ready()

    assert ready.hard_state == HardState(term=2, vote=2, commit=1)
    assert ready.must_sync
    assert [(reply.kind, reply.to, reply.reject) for reply in ready.messages] == [
        (MessageKind.VOTE_REPLY, 2, False)
    ]


def test_one_vote_for_each_term_even_after_a_restart() -> None:
    """A repeated request from the same candidate is granted again."""
    log = initial_log((1, 2, 3))
    SingleMember(log).step(message(MessageKind.VOTE, **_VOTE))
    lone = SingleMember(log)

    other = lone.step(message(MessageKind.VOTE, sender=3, **_VOTE))
    same = lone.step(message(MessageKind.VOTE, **_VOTE))

    assert [reply.reject for reply in other] == [True]
    assert [reply.reject for reply in same] == [False]


def test_no_vote_is_granted_once_the_term_has_a_leader() -> None:
    """The member refuses even if it has not voted in the term."""
    lone = SingleMember(check_quorum=False)
    lone.step(append((1, 1), 2))

    sent = lone.step(message(MessageKind.VOTE, sender=3, log_term=2, index=9))

    assert [reply.reject for reply in sent] == [True]


@pytest.mark.parametrize(("log_term", "index"), [(1, 2), (1, 9), (2, 1)])
def test_no_vote_for_a_candidate_whose_log_is_behind(log_term: int, index: int) -> None:
    """A leader must have all committed entries (raft §5.4.1)."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2))

    sent = lone.step(
        message(
            MessageKind.VOTE,
            sender=3,
            term=3,
            log_term=log_term,
            index=index,
            context=CAMPAIGN_TRANSFER,
        )
    )

    assert [(reply.reject, reply.term) for reply in sent] == [(True, 3)]


def test_vote_requests_are_ignored_within_the_leader_lease() -> None:
    """A member that cannot hear the leader must not depose it (thesis §4.2.3)."""
    lone = SingleMember(election_ticks=3)
    lone.step(append((1, 1), 2))
    vote = message(MessageKind.VOTE, sender=3, term=5, log_term=2, index=9)

    assert lone.step(vote) == []
    assert lone.status().hard_state.term == 2
    for _ in range(2):
        lone.raft.tick()
    assert lone.step(vote) == []
    lone.raft.tick()
    lone.raft.campaign()
    lone.drain()
    assert [reply.reject for reply in lone.step(vote)] == [False]


def test_leadership_transfer_bypasses_the_lease() -> None:
    """The leader itself requested the election."""
    lone = SingleMember()
    lone.step(append((1, 1), 2))

    sent = lone.step(
        message(MessageKind.VOTE, sender=3, term=3, log_term=2, index=2, context=CAMPAIGN_TRANSFER)
    )

    assert [reply.reject for reply in sent] == [False]


def test_election_starts_after_the_randomized_timeout() -> None:
    """It starts between one and two election timeouts after the leader's last message."""
    lone = SingleMember(election_ticks=4, random_below=lambda limit: limit - 1)

    for _ in range(6):
        lone.raft.tick()
    role_before = lone.status().soft_state.role
    lone.raft.tick()

    assert (role_before, lone.status().soft_state.role) == (RaftRole.FOLLOWER, RaftRole.CANDIDATE)


def test_heartbeat_resets_the_election_timer() -> None:
    lone = SingleMember(election_ticks=3)
    for _ in range(5):
        lone.raft.tick()
        lone.raft.tick()
        lone.step(message(MessageKind.HEARTBEAT, commit=1))

    assert RaftRole.FOLLOWER is lone.status().soft_state.role


def test_own_vote_counts_once_it_is_stored() -> None:
    """A single voter leads only after its vote is on disk."""
    lone = SingleMember(initial_log((1,)))
    lone.raft.campaign()

    ready = lone.raft.ready()
    role_before = lone.status().soft_state.role
    lone.raft.advance()

    assert ready.hard_state == HardState(term=2, vote=1, commit=1)
    assert (role_before, lone.status().soft_state.role) == (RaftRole.CANDIDATE, RaftRole.LEADER)


def test_lost_election_ends_candidacy() -> None:
    """A majority has rejected the candidate, so waiting is pointless."""
    lone = SingleMember()
    lone.raft.campaign()
    lone.drain()

    lone.step(
        message(MessageKind.VOTE_REPLY, term=2, reject=True),
        message(MessageKind.VOTE_REPLY, term=2, sender=3, reject=True),
    )

    assert RaftRole.FOLLOWER is lone.status().soft_state.role


def test_vote_counts_once() -> None:
    """Duplicate replies of one member are not a majority."""
    cluster = RaftGroup(voters=5)
    cluster.isolate(2, 3, 4, 5)
    cluster[1].campaign()
    cluster.settle()

    for _ in range(3):
        cluster[1].step(message(MessageKind.VOTE_REPLY, term=2))

    assert cluster.leaders() == []


def test_vote_of_an_older_term_is_ignored() -> None:
    """It was granted for another candidacy."""
    lone = SingleMember()
    lone.raft.campaign()
    lone.drain()
    lone.raft.campaign()
    lone.drain()

    lone.step(message(MessageKind.VOTE_REPLY, term=2))

    assert RaftRole.CANDIDATE is lone.status().soft_state.role


def test_pre_vote_raises_no_term() -> None:
    """A member that returns from a partition must not disrupt the cluster (thesis §9.6)."""
    cluster = RaftGroup(pre_vote=True)
    cluster.elect(1)
    cluster.isolate(3)
    cluster.tick(3, 50)

    term_in_partition = cluster[3].status().hard_state.term
    cluster.heal()
    cluster.tick(1, 2)

    assert term_in_partition == 2
    assert cluster.leaders() == [1]
    assert cluster[3].status().soft_state.leader == 1


def test_member_with_a_newer_term_rejoins() -> None:
    """It replies to the old leader, which then steps down; otherwise it would wait forever."""
    cluster = RaftGroup(pre_vote=False)
    cluster.elect(1)
    cluster.isolate(3)
    cluster[3].campaign()
    cluster.settle()
    cluster.heal()

    cluster.tick(1, 1)
    cluster.tick(1, 30)

    assert cluster.leaders() == [1]
    assert {member.status().soft_state.leader for member in cluster.members.values()} == {1}


def test_learner_votes_but_does_not_campaign() -> None:
    """It may already be a voter without knowing it."""
    cluster = RaftGroup(voters=2, learners=(3,))

    cluster[3].campaign()
    cluster.settle()
    cluster[3].step(message(MessageKind.VOTE, to=3, sender=1, term=2, **_VOTE))
    ready = cluster[3].ready()

    assert RaftRole.FOLLOWER is cluster[3].status().soft_state.role
    assert [reply.reject for reply in ready.messages] == [False]


def test_no_campaign_before_a_committed_change_is_applied() -> None:
    """It would count votes by an outdated configuration."""
    change = ConfChange((ConfChangeSingle(ConfChangeKind.REMOVE, 3),))
    entry = Entry(term=1, index=2, kind=EntryKind.CONF_CHANGE, data=encode_conf_change(change))
    meta = SnapshotMeta(index=1, term=1, conf=ConfState(voters=(1, 2, 3)))
    log = MemoryLog(HardState(term=1, commit=2), Snapshot(meta=meta), [entry])
    lone = SingleMember(log)

    lone.raft.campaign()
    role_before = lone.status().soft_state.role
    lone.raft.ready()
    lone.raft.apply_conf_change(change)
    lone.raft.advance()
    lone.raft.campaign()

    assert (role_before, lone.status().soft_state.role) == (RaftRole.FOLLOWER, RaftRole.CANDIDATE)


def test_leader_without_a_quorum_steps_down() -> None:
    """Otherwise its clients would wait in vain (thesis §6.2)."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(1)

    cluster.tick(1, 10)
    is_still_leader = cluster.leaders() == [1]
    cluster.tick(1, 10)

    assert is_still_leader
    assert cluster.leaders() == []


def test_leader_with_a_quorum_stays() -> None:
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(3)

    cluster.tick(1, 50)

    assert cluster.leaders() == [1]


def test_forget_leader_allows_an_immediate_election() -> None:
    """A transport can use this when it knows that the leader has died."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(1)

    cluster[3].forget_leader()
    cluster[2].campaign()
    cluster.settle()

    assert set(cluster.leaders()) == {1, 2}
    assert cluster[3].status().soft_state.leader == 2


def test_granting_a_vote_resets_the_election_timer() -> None:
    """The candidate gets time to win and to send a heartbeat."""
    log = initial_log((1, 2, 3))
    log.set_hard_state(HardState(term=2, commit=1))
    lone = SingleMember(log, election_ticks=3)
    lone.raft.tick()
    lone.raft.tick()

    lone.step(message(MessageKind.VOTE, **_VOTE))
    lone.raft.tick()

    assert RaftRole.FOLLOWER is lone.status().soft_state.role


def test_pre_candidate_requests_votes_once_per_election_timeout() -> None:
    lone = SingleMember(pre_vote=True, election_ticks=3)

    for _ in range(5):
        lone.raft.tick()

    requests = [request for request in lone.drain() if request.kind is MessageKind.PRE_VOTE]
    assert [request.to for request in requests] == [2, 3]


def test_vote_does_not_count_as_a_pre_vote() -> None:
    """A vote from an earlier candidacy in the same term says nothing about the next one."""
    lone = SingleMember(pre_vote=True)
    lone.raft.campaign()
    lone.drain()
    lone.step(message(MessageKind.PRE_VOTE_REPLY, term=2))
    role_with_pre_votes = lone.status().soft_state.role
    lone.raft.campaign()
    lone.drain()

    lone.step(message(MessageKind.VOTE_REPLY, term=2))

    assert RaftRole.CANDIDATE is role_with_pre_votes
    assert RaftRole.PRE_CANDIDATE is lone.status().soft_state.role


def test_rejected_pre_vote_with_a_newer_term_updates_the_term() -> None:
    lone = SingleMember(pre_vote=True)
    lone.raft.campaign()
    lone.drain()

    lone.step(message(MessageKind.PRE_VOTE_REPLY, term=7, reject=True))

    assert RaftRole.FOLLOWER is lone.status().soft_state.role
    assert lone.status().hard_state.term == 7


def test_stale_pre_vote_is_rejected_with_the_current_term() -> None:
    """Otherwise the stale sender would keep requesting forever."""
    lone = SingleMember(pre_vote=True)
    lone.step(message(MessageKind.HEARTBEAT, term=5))

    sent = lone.step(message(MessageKind.PRE_VOTE, term=3, sender=3, **_VOTE))

    assert [(reply.reject, reply.term) for reply in sent] == [(True, 5)]


def test_only_the_first_vote_of_a_member_counts() -> None:
    cluster = RaftGroup(voters=5)
    cluster.isolate(2, 3, 4, 5)
    cluster[1].campaign()
    cluster.settle()

    for sender, is_refused in ((2, False), (2, True), (3, False)):
        cluster[1].step(message(MessageKind.VOTE_REPLY, sender=sender, reject=is_refused))

    assert cluster.leaders() == [1]
