"""Linearizable reads with ReadIndex, on the leader (Raft thesis §6.4).

A read is safe once a quorum has confirmed the leader's term after the read began.
With `thrifty_reads`, two optimizations reduce the number of messages:

- A follower that asks for a read index counts towards the quorum. It discards the reply if it has
  reached a later term, so accepting the reply proves as much as acknowledging a heartbeat.
- The leader sends heartbeats only to the members that confirmed the last read. If one of them
  fails, the next periodic heartbeat, which goes to all members, confirms the read.
"""

from __future__ import annotations

from manager.raft.core.config import ReadMode
from manager.raft.core.messages import NONE, Message, MessageKind
from manager.raft.core.quorum import VoteResult
from manager.raft.core.ready import ReadState
from manager.raft.core.replication import broadcast_heartbeat, send_heartbeat
from manager.raft.core.state import RaftState


def handle_read_index(state: RaftState, request: Message) -> None:
    """Accept a read on the leader; respond once leadership is confirmed."""
    if not state.has_committed_in_term():
        # Before this term's first commit, the commit index may be behind an earlier leader's.
        state.reads.before_first_commit.append(request)
    elif is_only_voter(state) or _has_lease(state) or _is_quorum_with_requester(state, request):
        _respond(state, request, state.log.committed)
    else:
        _request_acks(state, state.reads.add(request, state.log.committed, state.id))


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
        state.reads.last_quorum = read.acks
        for confirmed_read in state.reads.release(context):
            _respond(state, confirmed_read.request, confirmed_read.index)


def is_only_voter(state: RaftState) -> bool:
    """Return whether this member is the only voter, and thus a quorum by itself."""
    return state.tracker.is_singleton() and state.id in state.tracker.config.voters


def _is_quorum_with_requester(state: RaftState, request: Message) -> bool:
    members = {state.id: True, request.sender: True}
    return request.sender != state.id and _may_use_thrifty_quorum(state, members)


def _may_use_thrifty_quorum(state: RaftState, members: dict[int, bool]) -> bool:
    return state.config.thrifty_reads and state.tracker.tally_votes(members) is VoteResult.WON


def _request_acks(state: RaftState, context: bytes) -> None:
    quorum = state.reads.last_quorum
    if not _may_use_thrifty_quorum(state, quorum):
        broadcast_heartbeat(state, context)
        return
    for id_ in state.tracker.ids:
        if id_ != state.id and id_ in quorum:
            send_heartbeat(state, id_, context)


def _has_lease(state: RaftState) -> bool:
    return state.config.read_mode is ReadMode.LEASE and not state.has_transferred_leadership


def _respond(state: RaftState, request: Message, index: int) -> None:
    if request.sender in {NONE, state.id}:
        state.read_states.append(ReadState(index=index, context=request.context))
        return
    state.send(
        state.build_message(
            MessageKind.READ_INDEX_REPLY, request.sender, index=index, context=request.context
        )
    )
