"""Linearizable reads with ReadIndex, on the leader (Raft thesis §6.4)."""

from __future__ import annotations

from manager.core.raft.config import ReadMode
from manager.core.raft.messages import NONE, Message, MessageKind
from manager.core.raft.quorum import VoteResult
from manager.core.raft.ready import ReadState
from manager.core.raft.replication import broadcast_heartbeat
from manager.core.raft.state import RaftState


def handle_read_index(state: RaftState, request: Message) -> None:
    """Accept a read on the leader; respond once leadership is confirmed."""
    if not state.has_committed_in_term():
        # Before this term's first commit, the commit index may be behind an earlier leader's.
        state.reads.before_first_commit.append(request)
    elif _is_only_voter(state) or _has_lease(state):
        _respond(state, request, state.log.committed)
    else:
        broadcast_heartbeat(state, state.reads.add(request, state.log.committed, state.id))


def release_pending(state: RaftState) -> None:
    """Accept the reads that arrived before this term's first commit."""
    if state.reads.before_first_commit and state.has_committed_in_term():
        requests, state.reads.before_first_commit = state.reads.before_first_commit, []
        for request in requests:
            handle_read_index(state, request)


def handle_heartbeat_ack(state: RaftState, sender: int, context: bytes) -> None:
    """Record a heartbeat ack, and respond to the reads that a quorum has confirmed."""
    read = state.reads.acknowledge(context, sender)
    if read and state.tracker.tally_votes(read.acks) is VoteResult.WON:
        for confirmed_read in state.reads.release(context):
            _respond(state, confirmed_read.request, confirmed_read.index)


def _is_only_voter(state: RaftState) -> bool:
    return state.tracker.is_singleton() and state.id in state.tracker.config.voters


def _has_lease(state: RaftState) -> bool:
    return state.config.read_mode is ReadMode.LEASE and not state.has_transferred_leadership


def _respond(state: RaftState, request: Message, index: int) -> None:
    if request.sender in {NONE, state.id}:
        state.read_states.append(ReadState(index=index, context=request.context))
        return
    state.send(
        Message(
            kind=MessageKind.READ_INDEX_REPLY,
            to=request.sender,
            sender=state.id,
            term=state.term,
            index=index,
            context=request.context,
        )
    )
