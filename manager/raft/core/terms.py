"""Handle the term of an incoming Raft message, before its content is processed."""

from __future__ import annotations

from manager.raft.core import follower
from manager.raft.core.candidate import CAMPAIGN_TRANSFER
from manager.raft.core.messages import NONE, EntryId, Message, MessageKind, Snapshot
from manager.raft.core.proposing import applied_to
from manager.raft.core.state import RaftState

_LEADER_MESSAGE_KINDS = frozenset({MessageKind.APPEND, MessageKind.HEARTBEAT, MessageKind.SNAPSHOT})


def check_term(state: RaftState, message: Message) -> bool:
    """Adopt a newer term; return False if the message must not be processed further.

    Local and forwarded messages carry no term.
    """
    if message.term in {0, state.term}:
        return True
    if message.term < state.term:
        _handle_stale_message(state, message)
        return False
    if message.kind in {MessageKind.VOTE, MessageKind.PRE_VOTE} and _is_in_lease(state, message):
        return False
    match message.kind:
        case MessageKind.PRE_VOTE:
            # A pre-vote does not raise the term; a majority of pre-votes does.
            return True
        case MessageKind.PRE_VOTE_REPLY if not message.reject:
            return True
        case _:
            leader = message.sender if message.kind in _LEADER_MESSAGE_KINDS else NONE
            follower.become_follower(state, message.term, leader)
            return True


def _is_in_lease(state: RaftState, message: Message) -> bool:
    """Return whether the leader was heard from recently enough to ignore other candidates."""
    return (
        message.context != CAMPAIGN_TRANSFER
        and state.config.check_quorum
        and state.leader != NONE
        and state.election_elapsed < state.config.election_ticks
    )


def _handle_stale_message(state: RaftState, message: Message) -> None:
    match message.kind:
        case MessageKind.APPEND | MessageKind.HEARTBEAT:
            if state.config.check_quorum or state.config.pre_vote:
                # Reply to a stale leader. Otherwise it may never learn of the newer term: vote
                # requests are ignored within a lease, and pre-votes raise no term.
                state.send_after_append(
                    state.build_message(MessageKind.APPEND_REPLY, message.sender)
                )
        case MessageKind.PRE_VOTE:
            state.send_after_append(
                state.build_message(MessageKind.PRE_VOTE_REPLY, message.sender, reject=True)
            )
        case MessageKind.STORAGE_APPEND_REPLY:
            # Entries of an older term may have been replaced since, but a snapshot contains
            # committed entries only.
            if message.snapshot:
                _on_snapshot_stored(state, message.snapshot)
        case _:
            return


def on_stored(state: RaftState, message: Message) -> None:
    """Mark entries and a snapshot as stable after the storage worker has persisted them."""
    if message.index:
        state.log.unstable.stable_to(EntryId(term=message.log_term, index=message.index))
    if message.snapshot:
        _on_snapshot_stored(state, message.snapshot)


def _on_snapshot_stored(state: RaftState, snapshot: Snapshot) -> None:
    state.log.unstable.snapshot_stable_to(snapshot.meta.index)
    applied_to(state, snapshot.meta.index, 0)
