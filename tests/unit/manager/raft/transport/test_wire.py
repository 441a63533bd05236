"""Conversion of Raft messages to protobuf and back."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.raft.core.errors import MessageRefused
from manager.raft.core.messages import (
    ConfState,
    Entry,
    EntryId,
    EntryKind,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.transport.wire import estimate_size, from_wire, to_wire
from protos.skep.v1.raft_pb2 import RaftMessage

numbers = st.integers(0, 2**64 - 1)
ids = st.lists(numbers, max_size=4).map(tuple)
entries = st.builds(
    Entry,
    term=numbers,
    index=numbers,
    kind=st.sampled_from(EntryKind),
    data=st.binary(max_size=20),
    key=st.binary(max_size=9),
)
confs = st.builds(
    ConfState,
    voters=ids,
    voters_outgoing=ids,
    learners=ids,
    learners_next=ids,
    auto_leave=st.booleans(),
)
snapshots = st.builds(
    Snapshot,
    meta=st.builds(SnapshotMeta, index=numbers, term=numbers, conf=confs),
    data=st.binary(max_size=9),
)
messages = st.builds(
    Message,
    kind=st.sampled_from([kind for kind in MessageKind if kind < MessageKind.STORAGE_APPEND]),
    to=numbers,
    sender=numbers,
    term=numbers,
    log_term=numbers,
    index=numbers,
    entries=st.lists(entries, max_size=3).map(tuple),
    commit=numbers,
    vote=numbers,
    snapshot=st.none() | snapshots,
    reject=st.booleans(),
    reject_hint=numbers,
    context=st.binary(max_size=9),
)


@given(messages)
def test_message_round_trips(message: Message) -> None:
    wire = RaftMessage.FromString(to_wire(message).SerializeToString())

    assert message == from_wire(wire)


@given(messages)
def test_size_estimate_is_at_least_the_encoded_size(message: Message) -> None:
    """Snapshots are excluded: they are sent in a separate call."""
    if message.snapshot is None:
        assert estimate_size(message) >= to_wire(message).ByteSize()


@pytest.mark.parametrize("kind", [0, 20, 23, 99])
def test_unknown_and_local_message_kinds_are_refused(kind: int) -> None:
    wire = RaftMessage()
    wire.kind = kind  # type: ignore[assignment]  # an open enum: any number can be sent

    with pytest.raises(MessageRefused):
        from_wire(wire)


def test_unknown_kind_of_entry_is_refused() -> None:
    wire = RaftMessage(kind="RAFT_MESSAGE_KIND_APPEND")
    wire.entries.add().kind = 9  # type: ignore[assignment]  # as above

    with pytest.raises(MessageRefused):
        from_wire(wire)


def test_heartbeat_carries_its_match_and_floor() -> None:
    message = Message(
        kind=MessageKind.HEARTBEAT, match=EntryId(0, 7), floor=EntryId(3, 9), applied=5
    )

    assert from_wire(RaftMessage.FromString(to_wire(message).SerializeToString())) == message
