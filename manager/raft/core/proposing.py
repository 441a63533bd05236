"""Append proposals to a leader's log."""

from __future__ import annotations

import msgspec

from manager.raft.core import members
from manager.raft.core.errors import ChangePending, ChangeRefused, ProposalDropped, ProposalTooLarge
from manager.raft.core.messages import (
    NONE,
    ConfChange,
    Entry,
    EntryKind,
    MessageKind,
    decode_conf_change,
    entries_size,
)
from manager.raft.core.replication import broadcast_append
from manager.raft.core.state import RaftState, payload_size
from manager.raft.core.status import RaftRole


def propose(state: RaftState, proposals: tuple[Entry, ...]) -> None:
    """Append proposals and replicate them. Errors: ProposalDropped, ProposalTooLarge.

    An invalid conf change is replaced by an empty entry with the same key, from which a remote
    proposer learns that it was rejected.
    """
    if state.id not in state.tracker.peers:
        raise ProposalDropped("this manager is no longer a member")
    if state.lead_transferee != NONE:
        raise ProposalDropped("leadership is being transferred")
    check_size(state, proposals)
    if not append(state, _drop_invalid_conf_changes(state, proposals)):
        raise ProposalDropped("too many proposals are not committed yet")
    broadcast_append(state)


def check_size(state: RaftState, proposals: tuple[Entry, ...]) -> None:
    """Reject an entry above the size limit. Errors: ProposalTooLarge."""
    limit = state.config.max_entry_bytes
    for entry in proposals:
        if len(entry.data) > limit:
            raise ProposalTooLarge(len(entry.data), limit)


def check_conf_change(state: RaftState, change: ConfChange) -> None:
    """Reject a conf change that is invalid in the current state. Errors: ChangeRefused."""
    if state.pending_conf_index > state.log.applied:
        raise ChangePending(
            "another change of membership is in progress "
            f"(index {state.pending_conf_index}, applied {state.log.applied})"
        )
    current = state.tracker.config
    if current.is_joint() and not change.is_leave():
        raise ChangeRefused("the joint configuration must end first")
    members.apply_change(current, change)


def append(state: RaftState, proposals: list[Entry]) -> bool:
    """Append entries in this term; return False if too much data is uncommitted."""
    size = payload_size(proposals)
    uncommitted_bytes = state.uncommitted_bytes + size
    # The first proposal is accepted at any size; otherwise it could never be accepted.
    if state.uncommitted_bytes and size and uncommitted_bytes > state.config.max_uncommitted_bytes:
        return False
    state.uncommitted_bytes = uncommitted_bytes
    first = state.log.last_index() + 1
    entries = [
        Entry(term=state.term, index=index, kind=entry.kind, data=entry.data, key=entry.key)
        for index, entry in enumerate(proposals, first)
    ]
    for entry in entries:
        if entry.kind is EntryKind.CONF_CHANGE:
            state.pending_conf_index = entry.index
    last = state.log.append(entries)
    # The leader acknowledges its own entries only once they are persisted.
    state.send_after_append(state.build_message(MessageKind.APPEND_REPLY, state.id, index=last))
    return True


def on_applied(state: RaftState, entries: tuple[Entry, ...]) -> None:
    """Release the uncommitted bytes of applied entries."""
    if entries:
        applied_to(state, entries[-1].index, entries_size(entries))
        state.uncommitted_bytes = max(0, state.uncommitted_bytes - payload_size(entries))


def applied_to(state: RaftState, index: int, size_bytes: int) -> None:
    """Advance the applied index; auto-leave a joint configuration once it is applied."""
    state.log.applied_to(max(index, state.log.applied), size_bytes)
    if (
        state.role is RaftRole.LEADER
        and state.tracker.config.auto_leave
        and state.log.applied >= state.pending_conf_index
    ):
        try:
            propose(state, (Entry(kind=EntryKind.CONF_CHANGE),))
        except ProposalDropped:
            # A transfer of leadership is in progress; the next leader tries again.
            return


def _drop_invalid_conf_changes(state: RaftState, proposals: tuple[Entry, ...]) -> list[Entry]:
    """Return the entries to append, with invalid conf changes replaced by empty entries."""
    entries: list[Entry] = []
    has_conf_change = False
    for entry in proposals:
        if entry.kind is EntryKind.CONF_CHANGE and state.config.validate_conf_changes:
            is_valid = not has_conf_change and _is_valid_conf_change(state, entry)
            has_conf_change = has_conf_change or is_valid
            entries.append(entry if is_valid else Entry(key=entry.key))
        else:
            entries.append(entry)
    return entries


def _is_valid_conf_change(state: RaftState, entry: Entry) -> bool:
    try:
        check_conf_change(state, decode_conf_change(entry.data))
    except (ChangeRefused, msgspec.DecodeError):
        return False
    return True
