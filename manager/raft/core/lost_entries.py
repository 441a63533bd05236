"""Notice that this member's disk has gone back in time, and keep it from undoing commits.

Raft assumes that a member never forgets. A member cannot know that it has, so its peers tell it:

    a heartbeat's `match`    the last entry that this member has confirmed to the leader
    a message's `floor`      the last entry that the sender knows to be committed

If the log lacks such an entry, the member stores it as its *floor*. Until the log reaches the
floor, the member does not campaign, and votes only for a candidate whose log does. Every rightful
leader has that entry, so a floor blocks no safe election (docs/decisions/0157).
"""

from __future__ import annotations

from manager.raft.core.messages import FORKED, NO_ENTRY, EntryId, Message
from manager.raft.core.state import RaftState
from manager.raft.core.status import RaftRole


def get_floor_for(state: RaftState, receiver: int) -> EntryId:
    """Return the last committed entry. A stranger gets none: its history may be another."""
    is_member = receiver in state.tracker.peers
    return state.log.find_id(state.log.committed) if is_member else NO_ENTRY


def raise_floor(state: RaftState, entry: EntryId) -> None:
    """Record an entry that every later leader must have, if the log lacks it."""
    if entry > state.floor and entry > state.log.last_id() and state.role is not RaftRole.LEADER:
        state.floor = entry


def has_lost(state: RaftState, heartbeat: Message) -> bool:
    """Return whether the log certainly lacks an entry that this member has confirmed."""
    match = heartbeat.match
    is_short = max(match.index, heartbeat.commit) > state.log.last_index()
    return is_short or state.log.conflicts(match.term, match.index)


def may_commit(state: RaftState, heartbeat: Message) -> bool:
    """Return whether the log is known to match the leader's, up to the heartbeat's commit index.

    An old disk can bring back entries that a later leader has replaced.
    """
    return bool(heartbeat.match.term) or state.log.last_id().term == state.term


def check_fork(state: RaftState, message: Message) -> bool:
    """Return whether the leader's log contradicts committed entries; if so, never take part again.

    That needs a majority that has gone back. Both histories may hold acknowledged writes, so only
    an operator can choose.
    """
    log = state.log
    if (
        _contradicts_commit(state, message.match.term, message.match.index)
        or _contradicts_commit(state, message.log_term, message.index)
        or (
            message.index < log.committed
            and any(_contradicts_commit(state, e.term, e.index) for e in message.entries)
        )
    ):
        state.floor = FORKED
    return state.floor == FORKED


def _contradicts_commit(state: RaftState, term: int, index: int) -> bool:
    return index <= state.log.committed and state.log.conflicts(term, index)
