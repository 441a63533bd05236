"""Replicate a leader's log, and commit the entries that a quorum has."""

from __future__ import annotations

from manager.raft.core.errors import SnapshotUnavailable
from manager.raft.core.members import all_members
from manager.raft.core.messages import NO_ENTRY, Entry, MessageKind, entries_size
from manager.raft.core.progress import Progress
from manager.raft.core.state import RaftState
from manager.raft.core.status import ProgressState


def broadcast_append(state: RaftState) -> None:
    """Send each follower its missing entries, or at least the commit index."""
    for id_ in state.tracker.ids:
        if id_ != state.id:
            send_append(state, id_)


def send_append(state: RaftState, to: int, *, send_if_empty: bool = True) -> bool:
    """Send a member an append or a snapshot; return whether anything was sent.

    send_if_empty: also send an append without entries, for the commit index or as a probe.
    """
    peer = state.tracker.peers[to]
    if peer.is_paused():
        return False
    prev_index = peer.next - 1
    try:
        prev_term = state.log.term(prev_index)
        entries = _read_entries_to_send(state, peer)
    except LookupError:
        # The entries that the member needs are compacted.
        return _send_snapshot(state, to, peer)
    if not entries and not send_if_empty:
        return False
    if _is_too_large_to_probe(state, peer, entries):
        # Send an empty probe, since retransmissions of a large one would pile up on a slow link.
        # It still finds the match index, and its reply starts the replication.
        entries, peer.is_append_flow_paused = [], True
    state.send(
        state.build_message(
            MessageKind.APPEND,
            to,
            log_term=prev_term,
            index=prev_index,
            entries=tuple(entries),
            commit=state.log.committed,
        )
    )
    peer.record_sent_entries(len(entries), entries_size(entries))
    peer.record_sent_commit(state.log.committed)
    return True


def send_all_appends(state: RaftState, to: int) -> None:
    """Send appends to a follower until it is up to date or its in-flight window is full."""
    while send_append(state, to, send_if_empty=False):
        pass


def broadcast_heartbeat(state: RaftState, context: bytes) -> None:
    """Send all members a heartbeat; `context` confirms a read."""
    for id_ in state.tracker.ids:
        if id_ != state.id:
            send_heartbeat(state, id_, context)


def send_heartbeat(state: RaftState, to: int, context: bytes) -> None:
    """Send one member a heartbeat; `context` confirms a read."""
    # The member's log may differ beyond `match`, so do not report more than that as committed.
    peer, log = state.tracker.peers[to], state.log
    commit = min(peer.match, log.committed)
    state.send(
        state.build_message(
            MessageKind.HEARTBEAT,
            to,
            commit=commit,
            context=context,
            match=log.find_id(peer.match),
            floor=log.find_id(log.committed) if log.committed > peer.match else NO_ENTRY,
        )
    )
    peer.record_sent_commit(commit)


def maybe_commit(state: RaftState) -> bool:
    """Advance the commit index to the quorum's match index; return whether it advanced.

    Only an entry of the current term is committed by counting replicas (raft §5.4.2).
    """
    index = state.tracker.committed()
    if index <= state.log.committed or not state.log.matches(state.term, index):
        return False
    state.log.commit_to(index)
    return True


def _read_entries_to_send(state: RaftState, peer: Progress) -> list[Entry]:
    if peer.state is ProgressState.REPLICATE and peer.inflights.is_full():
        # An empty append is still sent: if the whole window was lost, its reply frees the window.
        return []
    return state.log.entries(peer.next, state.config.max_message_bytes)


def _is_too_large_to_probe(state: RaftState, peer: Progress, entries: list[Entry]) -> bool:
    limit_bytes = state.config.max_probe_bytes
    return peer.state is ProgressState.PROBE and 0 < limit_bytes < entries_size(entries)


def _send_snapshot(state: RaftState, to: int, peer: Progress) -> bool:
    if not peer.is_recently_active:
        return False
    try:
        snapshot = state.log.snapshot()
    except SnapshotUnavailable:
        return False
    assert snapshot.meta.index, "entries were compacted without a snapshot"
    if to not in all_members(snapshot.meta.conf):
        # The member would ignore a snapshot from before it was added: wait for a later one.
        return False
    peer.become_snapshot(snapshot.meta.index)
    state.send(state.build_message(MessageKind.SNAPSHOT, to, snapshot=snapshot))
    return True
