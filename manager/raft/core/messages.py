"""Raft's data types: the messages between managers, and the records that they store.

Member ids are 64-bit numbers; 0 means none. Two ids stand for the member's own storage workers (see
`MessageKind.STORAGE_APPEND`). All objects are immutable, so that one object can be in the log, in a
message and on its way to disk at the same time.
"""

from __future__ import annotations

import enum

import msgspec

NONE = 0
LOCAL_APPEND = 2**64 - 1
LOCAL_APPLY = 2**64 - 2

ENTRY_OVERHEAD_BYTES = 24


class EntryKind(enum.IntEnum):
    """Whether an entry holds a command for the store or a conf change."""

    NORMAL = 0
    CONF_CHANGE = 1


class Entry(msgspec.Struct, frozen=True, gc=False):
    """One entry of the log.

    `key` is an optional request id, by which the proposer recognizes the committed entry. A NORMAL
    entry without data is the empty entry that a new leader appends.
    """

    term: int = 0
    index: int = 0
    kind: EntryKind = EntryKind.NORMAL
    data: bytes = b""
    key: bytes = b""


class EntryId(msgspec.Struct, frozen=True, gc=False, order=True):
    """An entry's term and index. Entries with equal ids are equal; elections use their order."""

    term: int
    index: int


NO_ENTRY = EntryId(term=0, index=0)
FORKED = EntryId(term=2**63 - 1, index=2**63 - 1)
"""The floor of a member whose committed entries differ from the leader's. No log reaches it."""


class HardState(msgspec.Struct, frozen=True, gc=False):
    """The state that must be on disk before any message that depends on it is sent.

    floor:  the member votes as if its log reached at least this entry (lost_entries.py).
    """

    term: int = 0
    vote: int = NONE
    commit: int = 0
    floor: EntryId = NO_ENTRY

    def needs_sync_after(self, stored: HardState) -> bool:
        """Return whether more has changed than the commit index, which a member can recover."""
        return self.term != stored.term or self.vote != stored.vote or self.floor != stored.floor


class ConfState(msgspec.Struct, frozen=True):
    """The serializable form of a configuration, with ids in ascending order.

    `voters_outgoing` is empty except in a joint configuration, which needs two majorities.
    The members in `learners_next` become learners when the cluster leaves the joint configuration.
    If `auto_leave` is set, the leader proposes that transition automatically.
    """

    voters: tuple[int, ...] = ()
    voters_outgoing: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False


class SnapshotMeta(msgspec.Struct, frozen=True):
    """The last entry that a snapshot covers, and the configuration at that entry."""

    index: int = 0
    term: int = 0
    conf: ConfState = ConfState()


class Snapshot(msgspec.Struct, frozen=True):
    """The applied state at `meta.index`; index 0 means no snapshot."""

    meta: SnapshotMeta = SnapshotMeta()
    data: bytes = b""


NO_HARD_STATE = HardState()
NO_SNAPSHOT = Snapshot()


class ConfChangeKind(enum.IntEnum):
    """The type of a single change. UPDATE keeps the members, and only carries `context`."""

    ADD_VOTER = 0
    REMOVE = 1
    UPDATE = 2
    ADD_LEARNER = 3


class ConfChangeTransition(enum.IntEnum):
    """Whether a conf change uses joint consensus.

    AUTO      a single change is applied directly; several changes are treated as IMPLICIT
    IMPLICIT  enter a joint configuration, and leave it automatically
    EXPLICIT  enter a joint configuration, and leave it when an empty conf change is proposed
    """

    AUTO = 0
    IMPLICIT = 1
    EXPLICIT = 2


class ConfChangeSingle(msgspec.Struct, frozen=True):
    """A member to add, remove, or turn into a voter or learner; id 0 is ignored."""

    kind: ConfChangeKind
    id: int


class ConfChange(msgspec.Struct, frozen=True):
    """A configuration change (etcd's ConfChangeV2). An empty change ends joint consensus.

    `context` is for the code that applies the change (addresses, names); consensus ignores it.
    """

    changes: tuple[ConfChangeSingle, ...] = ()
    transition: ConfChangeTransition = ConfChangeTransition.AUTO
    context: bytes = b""

    def is_leave(self) -> bool:
        """Return whether the conf change leaves a joint configuration."""
        return not self.changes and self.transition is ConfChangeTransition.AUTO

    def is_joint(self) -> bool:
        """Return whether the conf change enters a joint configuration."""
        return self.transition is not ConfChangeTransition.AUTO or len(self.changes) > 1

    def is_auto_leave(self) -> bool:
        """Return whether the joint configuration is left automatically."""
        return self.transition is not ConfChangeTransition.EXPLICIT


class MessageKind(enum.IntEnum):
    """The kind of a message. The numbers are sent to other members: never reuse one.

    STORAGE_* messages pass between a member and its own storage workers only.
    """

    PROPOSE = 1
    APPEND = 2
    APPEND_REPLY = 3
    VOTE = 4
    VOTE_REPLY = 5
    PRE_VOTE = 6
    PRE_VOTE_REPLY = 7
    SNAPSHOT = 8
    HEARTBEAT = 9
    HEARTBEAT_REPLY = 10
    TRANSFER_LEADER = 11
    TIMEOUT_NOW = 12
    READ_INDEX = 13
    READ_INDEX_REPLY = 14
    STORAGE_APPEND = 20
    STORAGE_APPEND_REPLY = 21
    STORAGE_APPLY = 22
    STORAGE_APPLY_REPLY = 23


class Message(msgspec.Struct, frozen=True, kw_only=True):
    """One message; fields that a kind does not use stay at their defaults.

    APPEND          the entries after (log_term, index), and the leader's commit index
    APPEND_REPLY    index is the follower's match index. If reject is set, it is the rejected
                    index, and (log_term, reject_hint) suggests where to probe next
    VOTE, PRE_VOTE  (log_term, index) of the candidate's last entry; context marks a transfer
    HEARTBEAT       commit is capped at the receiver's match index; context identifies a read;
                    match is the entry at that index, with term 0 if it is compacted
    HEARTBEAT_REPLY  applied is the sender's applied index. If reject is set, the sender has lost
                    the entry at index
    READ_INDEX(_REPLY)  context identifies the read; index is the result
    TRANSFER_LEADER  vote is the id of the member that should become the leader
    STORAGE_APPEND  the entries and snapshot to write, and the hard state if term is set;
                    `responses` are delivered once that is on disk
    STORAGE_APPLY   entries to apply; `responses` are delivered once that is done

    In heartbeats and elections, floor is the sender's last committed entry. Releases up to 0.5.0
    neither send nor read match, floor and applied.
    """

    kind: MessageKind
    to: int = NONE
    sender: int = NONE
    term: int = 0
    log_term: int = 0
    index: int = 0
    entries: tuple[Entry, ...] = ()
    commit: int = 0
    vote: int = NONE
    snapshot: Snapshot | None = None
    reject: bool = False
    reject_hint: int = 0
    context: bytes = b""
    match: EntryId = NO_ENTRY
    floor: EntryId = NO_ENTRY
    applied: int = 0
    responses: tuple[Message, ...] = ()

    def get_hard_state(self) -> HardState | None:
        """Return the hard state that a STORAGE_APPEND carries; None if it has not changed."""
        return HardState(self.term, self.vote, self.commit, self.floor) if self.term else None


_CONF_CHANGE_DECODER = msgspec.msgpack.Decoder(ConfChange)


def encode_conf_change(change: ConfChange) -> bytes:
    """Encode a conf change as entry data. The empty change is encoded as b""."""
    return b"" if change == ConfChange() else msgspec.msgpack.encode(change)


def decode_conf_change(data: bytes) -> ConfChange:
    """Decode the conf change in an entry's data. Errors: msgspec.DecodeError."""
    return _CONF_CHANGE_DECODER.decode(data) if data else ConfChange()


def entries_size(entries: tuple[Entry, ...] | list[Entry]) -> int:
    """Return the size of entries for size limits, in bytes."""
    size = 0
    for entry in entries:  # `sum` with a generator is 4x slower for the usual single entry
        size += ENTRY_OVERHEAD_BYTES + len(entry.data) + len(entry.key)
    return size
