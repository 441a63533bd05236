"""Sending snapshots to followers that lag behind the compacted log."""

from __future__ import annotations

import pytest

from manager.raft.core.errors import SnapshotUnavailable
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfState,
    HardState,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.core.status import ProgressState, RaftRole
from manager.raft.core.storage import MemoryLog
from tests.fakes.raft_members import RaftGroup, SingleMember, append, message

_CONF = ConfState(voters=(1, 2, 3))


def _snapshot(index: int, term: int = 2, conf: ConfState = _CONF) -> Snapshot:
    return Snapshot(meta=SnapshotMeta(index=index, term=term, conf=conf), data=b"state")


def _cluster_with_lagging_member() -> RaftGroup:
    """Return a cluster whose member 3 lacks entries that the leader compacted."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.isolate(3)
    for _ in range(5):
        cluster[1].propose(b"x")
    cluster.settle()
    cluster.logs[1].create_snapshot(7, _CONF, b"state")
    cluster.logs[1].compact(6)
    cluster.heal()
    return cluster


def test_member_far_behind_gets_the_snapshot_and_then_entries() -> None:
    """It returns to the REPLICATE state afterwards."""
    cluster = _cluster_with_lagging_member()
    cluster[1].propose(b"y")

    cluster.tick(1, 3)

    snapshots = [outgoing for outgoing in cluster.sent if outgoing.kind is MessageKind.SNAPSHOT]
    assert [
        (outgoing.to, outgoing.snapshot.meta.index) for outgoing in snapshots if outgoing.snapshot
    ] == [(3, 7)]
    assert (cluster.logs[3].snapshot().meta.index, cluster.logs[3].snapshot().data) == (7, b"state")
    assert cluster.data(3) == [b"y"]
    assert ProgressState.REPLICATE is cluster[1].status().peers[3].state


def test_inactive_member_gets_no_snapshot() -> None:
    """The transfer would be wasted."""
    cluster = _cluster_with_lagging_member()
    cluster.isolate(3)

    cluster.tick(1, 30)
    cluster[1].report_unreachable(3)
    cluster[1].propose(b"y")
    cluster.settle()

    assert MessageKind.SNAPSHOT not in {outgoing.kind for outgoing in cluster.sent}
    assert not cluster[1].status().peers[3].is_recently_active


def test_unavailable_snapshot_is_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Storage may be busy creating one."""

    def refuse(_log: MemoryLog) -> Snapshot:
        raise SnapshotUnavailable

    cluster = _cluster_with_lagging_member()
    with monkeypatch.context() as patch:
        patch.setattr(MemoryLog, "snapshot", refuse)
        cluster.tick(1, 3)
    kinds_before = {outgoing.kind for outgoing in cluster.sent}
    cluster.tick(1, 3)

    assert MessageKind.SNAPSHOT not in kinds_before
    assert cluster.logs[3].snapshot().meta.index == 7


def test_failed_snapshot_is_sent_again_after_a_heartbeat() -> None:
    """The transport must report the failure; otherwise the leader would wait forever."""
    cluster = _cluster_with_lagging_member()
    cluster.is_lost = lambda outgoing: outgoing.kind is MessageKind.SNAPSHOT
    cluster.tick(1, 5)
    count = sum(outgoing.kind is MessageKind.SNAPSHOT for outgoing in cluster.sent)
    cluster.heal()

    for id_ in (3, 2, 9):
        cluster[1].report_snapshot(id_, is_ok=False)
    peer = cluster[1].status().peers[3]
    cluster.tick(1, 2)

    assert (count, peer.next) == (1, peer.match + 1)
    assert cluster.logs[3].snapshot().meta.index == 7


def test_replication_pauses_after_a_snapshot_until_the_reply() -> None:
    """Later entries would be rejected until the snapshot is restored."""
    cluster = _cluster_with_lagging_member()
    cluster.is_lost = lambda outgoing: outgoing.kind is MessageKind.SNAPSHOT
    cluster.tick(1, 5)

    cluster[1].report_snapshot(3, is_ok=True)

    peer = cluster[1].status().peers[3]
    assert (peer.state, peer.next, peer.is_paused) == (ProgressState.PROBE, 8, True)


def test_snapshot_is_stored_before_it_is_acknowledged() -> None:
    """Its commit index is stored with it."""
    lone = SingleMember()
    lone.raft.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(9)))

    ready = lone.raft.ready()

    assert _snapshot(9) == ready.snapshot
    assert ready.hard_state == HardState(term=2, commit=9)
    assert [(outgoing.kind, outgoing.index) for outgoing in ready.messages] == [
        (MessageKind.APPEND_REPLY, 9)
    ]
    assert ready.entries == ()


def test_snapshot_replaces_the_configuration() -> None:
    lone = SingleMember()

    lone.step(
        message(MessageKind.SNAPSHOT, snapshot=_snapshot(9, conf=ConfState(voters=(1, 2, 4))))
    )

    assert lone.status().conf.voters == (1, 2, 4)
    assert (
        lone.status().hard_state.commit,
        lone.status().applied,
        lone.status().first_index,
    ) == (9, 9, 10)


def test_snapshot_below_the_commit_index_is_ignored() -> None:
    """The log and the commit index never move backwards."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2, 2, commit=4))

    sent = lone.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(3)))

    assert [(outgoing.kind, outgoing.index) for outgoing in sent] == [(MessageKind.APPEND_REPLY, 4)]
    assert (lone.status().last_index, lone.status().hard_state.commit) == (4, 4)
    assert lone.log.snapshot().meta.index == 1


def test_snapshot_that_matches_the_log_only_advances_commit() -> None:
    """Later entries stay: they may have been acknowledged."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2, 2))

    sent = lone.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(3)))

    assert [outgoing.index for outgoing in sent] == [3]
    assert (lone.status().last_index, lone.status().hard_state.commit) == (4, 3)
    assert lone.log.snapshot().meta.index == 1


def test_snapshot_that_conflicts_with_the_log_replaces_it() -> None:
    """A commit index is raised by a snapshot only where the terms agree, or with its state."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2, 2))

    lone.step(message(MessageKind.SNAPSHOT, term=3, snapshot=_snapshot(3, term=3)))

    assert (lone.status().last_index, lone.status().hard_state.commit) == (3, 3)
    assert lone.log.snapshot().meta.index == 3


def test_snapshot_without_this_member_is_ignored() -> None:
    """It was meant for another member, or predates this member's join."""
    lone = SingleMember()

    lone.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(9, conf=ConfState(voters=(2, 3)))))

    assert lone.status().last_index == 1


def test_no_campaign_before_the_snapshot_is_restored() -> None:
    """Its configuration and state are not in effect yet."""
    lone = SingleMember()
    lone.raft.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(9)))

    lone.raft.campaign()
    role_before = lone.status().soft_state.role
    lone.drain()
    lone.raft.campaign()

    assert (role_before, lone.status().soft_state.role) == (RaftRole.FOLLOWER, RaftRole.CANDIDATE)


def test_entries_may_follow_a_snapshot_before_it_is_restored() -> None:
    """They are applied after it."""
    lone = SingleMember()
    lone.raft.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(9)))
    ready = lone.raft.ready()
    lone.raft.step(append((2, 9), 2, 2, commit=11))

    assert ready.committed == ()
    lone.log.apply_snapshot(_snapshot(9))
    lone.raft.advance()
    after = lone.raft.ready()
    assert [entry.index for entry in after.entries] == [10, 11]
    assert [entry.index for entry in after.committed] == [10, 11]


def test_snapshot_from_before_a_member_was_added_is_not_sent_there() -> None:
    """The member would ignore it, so the leader waits for a newer one."""
    cluster = RaftGroup()
    cluster.elect(1)
    cluster.add(4)
    cluster.creates_snapshots = False
    change = ConfChange((ConfChangeSingle(ConfChangeKind.ADD_LEARNER, 4),))
    cluster[1].propose_conf_change(change)
    cluster.tick(1, 3)
    kinds_before = {outgoing.kind for outgoing in cluster.sent}

    conf = cluster[1].status().conf
    cluster.logs[1].create_snapshot(3, conf, b"state")
    cluster.tick(1, 3)

    assert MessageKind.SNAPSHOT not in kinds_before
    assert cluster[4].status().conf.learners == (4,)
    assert ProgressState.REPLICATE is cluster[1].status().peers[4].state


def test_acknowledgement_of_a_compacted_index_keeps_the_snapshot_state() -> None:
    """The following entries are compacted, so the member still needs the snapshot."""
    cluster = _cluster_with_lagging_member()
    cluster.is_lost = lambda outgoing: outgoing.kind is MessageKind.SNAPSHOT
    cluster.tick(1, 5)
    term = cluster[1].status().hard_state.term

    cluster[1].step(message(MessageKind.APPEND_REPLY, sender=3, term=term, index=4))

    cluster.settle()

    peer = cluster[1].status().peers[3]
    assert (peer.state, peer.match) == (ProgressState.SNAPSHOT, 4)
    assert sum(outgoing.kind is MessageKind.SNAPSHOT for outgoing in cluster.sent) == 1


def test_snapshot_older_than_the_log_changes_nothing() -> None:
    """Its last entry is already compacted here."""
    lone = SingleMember()
    lone.step(append((1, 1), 2, 2, 2, commit=4))
    lone.log.create_snapshot(4, _CONF, b"")
    lone.log.compact(4)

    sent = lone.step(message(MessageKind.SNAPSHOT, snapshot=_snapshot(2)))

    assert [outgoing.index for outgoing in sent] == [4]
    assert (lone.status().last_index, lone.status().hard_state.commit) == (4, 4)
