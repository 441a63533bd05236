"""Validate incoming messages, and the stored state at startup."""

from __future__ import annotations

from manager.raft.core.config import NO_LIMIT, MemberConfig
from manager.raft.core.errors import ChangeRefused, LogCorrupt, LogForked, MessageRefused
from manager.raft.core.members import from_conf_state
from manager.raft.core.messages import (
    FORKED,
    LOCAL_APPEND,
    LOCAL_APPLY,
    NONE,
    HardState,
    Message,
    MessageKind,
    SnapshotMeta,
)
from manager.raft.core.state import RaftState
from manager.raft.core.status import RaftRole
from manager.raft.core.storage import Storage

_LOCAL_REPLY_SENDERS = {
    MessageKind.STORAGE_APPEND_REPLY: LOCAL_APPEND,
    MessageKind.STORAGE_APPLY_REPLY: LOCAL_APPLY,
}
_LOCAL_REQUESTS = frozenset({MessageKind.STORAGE_APPEND, MessageKind.STORAGE_APPLY})
_REPLIES = frozenset(
    {
        MessageKind.APPEND_REPLY,
        MessageKind.VOTE_REPLY,
        MessageKind.PRE_VOTE_REPLY,
        MessageKind.HEARTBEAT_REPLY,
        MessageKind.READ_INDEX_REPLY,
    }
)
_KINDS_WITHOUT_TERM = frozenset({MessageKind.PROPOSE, MessageKind.READ_INDEX})
_PAGE_BYTES = 4 << 20


def check_message(state: RaftState, message: Message) -> None:
    """Reject a malformed or misrouted message. Errors: MessageRefused."""
    kind = message.kind
    if message.to != state.id:
        raise MessageRefused(f"a message to {message.to} reached {state.id}")
    if kind in _LOCAL_REPLY_SENDERS:
        if message.sender != _LOCAL_REPLY_SENDERS[kind]:
            raise MessageRefused("a storage reply must come from the local storage worker")
        return
    if not NONE < message.sender < LOCAL_APPLY or kind in _LOCAL_REQUESTS:
        raise MessageRefused("a local message cannot come from a peer")
    if kind in _REPLIES and message.sender not in state.tracker.peers:
        raise MessageRefused(f"a reply came from {message.sender}, which is not a member")
    if (message.term == 0) != (kind in _KINDS_WITHOUT_TERM):
        raise MessageRefused(f"a message of kind {kind.name} has term {message.term}")
    _check_content(state, message)


def _check_content(state: RaftState, message: Message) -> None:
    match message.kind:
        case MessageKind.APPEND:
            _check_append(message)
        case MessageKind.APPEND_REPLY if state.role is RaftRole.LEADER and not message.reject:
            if message.term == state.term and message.index > state.log.last_index():
                raise MessageRefused(f"{message.sender} confirms an entry that does not exist")
        case MessageKind.SNAPSHOT:
            _check_snapshot(message)
        case MessageKind.PROPOSE if not message.entries:
            raise MessageRefused("a proposal is empty")
        case _:
            return


def check_stored_state(config: MemberConfig, storage: Storage) -> HardState:
    """Validate the storage and return the initial hard state. Errors: LogCorrupt, LogForked.

    Never repairs storage by dropping entries: this member may have acknowledged them.
    """
    hard_state, conf = storage.initial_state()
    if hard_state.floor == FORKED:
        raise LogForked
    meta = storage.snapshot().meta
    first, last = storage.first_index(), storage.last_index()
    if first - 1 > meta.index:
        raise LogCorrupt(f"its first entry is {first}, the snapshot's last is {meta.index}")
    if last < meta.index:
        raise LogCorrupt(f"its last entry is {last}, the snapshot's is {meta.index}")
    if storage.term(meta.index) != meta.term:
        raise LogCorrupt(f"entry {meta.index} has a different term than the snapshot")
    if hard_state.commit > last:
        raise LogCorrupt(f"its last entry is {last}, and {hard_state.commit} was committed")
    # A snapshot proves that its entries were committed, even if the commit index was not stored.
    commit = max(hard_state.commit, meta.index)
    if config.applied > commit:
        raise LogCorrupt(f"{config.applied} was applied, and only {commit} committed")
    _check_terms(storage, meta, hard_state.term)
    try:
        from_conf_state(conf)
    except ChangeRefused as error:
        raise LogCorrupt(f"its ConfState is invalid: {error.reason}") from error
    return HardState(hard_state.term, hard_state.vote, commit, hard_state.floor)


def _check_terms(storage: Storage, meta: SnapshotMeta, term: int) -> None:
    """Reject gaps, decreasing terms, and entries with a higher term than the hard state."""
    index, last = storage.first_index(), storage.last_index()
    previous_term = storage.term(index - 1)
    while index <= last:
        for entry in storage.entries(index, last + 1, _PAGE_BYTES):
            if entry.index != index or entry.term < previous_term:
                raise LogCorrupt(f"entry {entry.index} of term {entry.term} is out of order")
            index, previous_term = index + 1, entry.term
    # A log that starts with a snapshot of term 1 needs no hard state yet.
    if previous_term > term and (last > meta.index or previous_term > 1 or term):
        raise LogCorrupt(f"it reached term {previous_term}, and the stored term is {term}")


def _check_append(message: Message) -> None:
    index, term = message.index, message.log_term
    for entry in message.entries:
        index += 1
        if entry.index != index or not term <= entry.term <= message.term:
            raise MessageRefused(f"entry {entry.index} of an append is out of order")
        term = entry.term


def _check_snapshot(message: Message) -> None:
    if message.snapshot is None or not 0 < message.snapshot.meta.index < NO_LIMIT:
        raise MessageRefused("a snapshot is missing")
    if message.snapshot.meta.term > message.term:
        raise MessageRefused("a snapshot has a higher term than its message")
    try:
        from_conf_state(message.snapshot.meta.conf)
    except ChangeRefused as error:
        raise MessageRefused(f"a snapshot's ConfState is invalid: {error.reason}") from error
