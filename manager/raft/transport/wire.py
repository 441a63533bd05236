"""Convert Raft messages to protobuf and back."""

from __future__ import annotations

from functools import cache

from manager.raft.core.errors import MessageRefused
from manager.raft.core.messages import (
    NO_ENTRY,
    ConfState,
    Entry,
    EntryId,
    EntryKind,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from protos.skep.v1 import raft_pb2 as pb

ENTRY_OVERHEAD_BYTES = 48
MESSAGE_OVERHEAD_BYTES = 128
# Cache enum lookups, which take a microsecond each. Invalid values raise, and are not cached.
_to_message_kind = cache(MessageKind)
_to_entry_kind = cache(EntryKind)


def to_wire(message: Message) -> pb.RaftMessage:
    """Convert a message to protobuf. The wire field `about` carries `Snapshot.data`."""
    wire = pb.RaftMessage(
        kind=message.kind,  # type: ignore[arg-type]  # the numbers are the same by design
        to=message.to,
        sender=message.sender,
        term=message.term,
        log_term=message.log_term,
        index=message.index,
        commit=message.commit,
        vote=message.vote,
        reject=message.reject,
        reject_hint=message.reject_hint,
        context=message.context,
    )
    if message.kind is not MessageKind.APPEND and message.kind is not MessageKind.APPEND_REPLY:
        wire.match_term, wire.match_index = message.match.term, message.match.index
        wire.floor_term, wire.floor_index = message.floor.term, message.floor.index
        wire.applied = message.applied
    for entry in message.entries:
        wire.entries.add(
            term=entry.term,
            index=entry.index,
            kind=entry.kind,
            data=entry.data,
            key=entry.key,
        )
    if message.snapshot is not None:
        meta = message.snapshot.meta
        wire.snapshot.index = meta.index
        wire.snapshot.term = meta.term
        wire.snapshot.about = message.snapshot.data
        wire.snapshot.configuration.voters.extend(meta.conf.voters)
        wire.snapshot.configuration.voters_outgoing.extend(meta.conf.voters_outgoing)
        wire.snapshot.configuration.learners.extend(meta.conf.learners)
        wire.snapshot.configuration.learners_next.extend(meta.conf.learners_next)
        wire.snapshot.configuration.auto_leave = meta.conf.auto_leave
    return wire


def from_wire(wire: pb.RaftMessage) -> Message:
    """Convert a message from protobuf. Errors: MessageRefused for an unknown or local kind."""
    try:
        kind = _to_message_kind(wire.kind)
        entries = tuple(map(_entry_from_wire, wire.entries))
    except ValueError as error:
        raise MessageRefused(f"invalid raft message: {error}") from error
    if kind >= MessageKind.STORAGE_APPEND:
        raise MessageRefused(f"a message of kind {kind.name} came from another member")
    return Message(
        kind=kind,
        to=wire.to,
        sender=wire.sender,
        term=wire.term,
        log_term=wire.log_term,
        index=wire.index,
        entries=entries,
        commit=wire.commit,
        vote=wire.vote,
        snapshot=_snapshot_from_wire(wire.snapshot) if wire.HasField("snapshot") else None,
        reject=wire.reject,
        reject_hint=wire.reject_hint,
        context=wire.context,
        match=EntryId(wire.match_term, wire.match_index) if wire.match_index else NO_ENTRY,
        floor=EntryId(wire.floor_term, wire.floor_index) if wire.floor_index else NO_ENTRY,
        applied=wire.applied,
    )


def estimate_size(message: Message) -> int:
    """Return a message's approximate encoded size in bytes."""
    size = MESSAGE_OVERHEAD_BYTES + len(message.context)
    for entry in message.entries:
        size += ENTRY_OVERHEAD_BYTES + len(entry.data) + len(entry.key)
    return size


def _entry_from_wire(wire: pb.RaftEntry) -> Entry:
    return Entry(
        term=wire.term,
        index=wire.index,
        kind=_to_entry_kind(wire.kind),
        data=wire.data,
        key=wire.key,
    )


def _snapshot_from_wire(wire: pb.RaftSnapshot) -> Snapshot:
    conf = ConfState(
        voters=tuple(wire.configuration.voters),
        voters_outgoing=tuple(wire.configuration.voters_outgoing),
        learners=tuple(wire.configuration.learners),
        learners_next=tuple(wire.configuration.learners_next),
        auto_leave=wire.configuration.auto_leave,
    )
    meta = SnapshotMeta(index=wire.index, term=wire.term, conf=conf)
    return Snapshot(meta=meta, data=wire.about)
