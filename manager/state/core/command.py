"""Commands: the store's Raft log entries, each with a sequence number and a list of changes.

Layout (msgpack): [schema, [sequence, time_ns, shared, changes]]; a change is [action, kind, id, own
fields, positions of shared fields]. The schema comes first, so that an older manager can refuse the
command before it reads unknown content.

Since schema 3, a new object may be encoded as a copy of the object created just before it, with
only the fields that differ. Both must be in the same group, such as the tasks of one service, which
are typically created many at a time.

Since schema 5, an update may have the own field `meta`: the times of the object's creation and of
its last change, which are otherwise implied.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final, TypeAlias

import msgspec
from msgspec import Raw, Struct
from msgspec.msgpack import Decoder, Encoder

from manager.state.core.additions import compute_required_schema
from manager.state.core.codec import FieldCodec, FieldWriter
from manager.state.core.errors import NeedsNewerManagers, NewerSchema, UnreadableState
from manager.state.core.migrate import COPIES_SCHEMA, SCHEMA, migrate_fields, needs_migration
from manager.state.core.table_types import Table
from manager.state.objects.meta import Meta, StoredObject


class Action(IntEnum):
    """The type of a change. COPY occurs only in commands; watchers see it as a CREATE event."""

    CREATE = 1
    UPDATE = 2
    REMOVE = 3
    COPY = 4


class ObjectChange(Struct, frozen=True, array_like=True, gc=False):
    """An encoded change to one object.

    own:               field values that are encoded inline, as msgpack.
    shared_positions:  fields whose values are deduplicated, as indexes into `Command.shared`.
    """

    action: Action
    kind: str
    id: str
    own: dict[str, Raw]
    shared_positions: dict[str, int]


Difference: TypeAlias = tuple[Table[Any], StoredObject | None, StoredObject | None]
"""A table, the old object (None for a creation), and the new object (None for a removal)."""


class _Body(Struct, frozen=True, array_like=True):
    sequence: int
    time_ns: int
    shared: list[Raw]
    changes: list[ObjectChange]


class Command(Struct, frozen=True):
    """The changes in one log entry; a no-op unless `sequence` is the next sequence number.

    `schema` is the schema version in which the command was written.
    """

    schema: int
    sequence: int
    time_ns: int
    shared: list[Raw]
    changes: list[ObjectChange]


class Envelope(Struct, frozen=True, array_like=True):
    """An encoded payload, tagged with the schema version in which it was written."""

    schema: int
    body: Raw


_ENCODER: Final = Encoder()
_ENVELOPE: Final = Decoder(Envelope)
_BODY: Final = Decoder(_Body)

_CHANGE_OVERHEAD_BYTES: Final = 64

TIMES_FIELD: Final = "meta"
_TIMES: Final = Decoder(tuple[int, int])


class CommandWriter:
    """Collects changes and encodes them as one command, in the state's schema.

    A change that needs a newer schema is refused.
    """

    def __init__(self, sequence: int, time_ns: int, schema: int) -> None:
        self._schema = self._allowed_schema = schema
        self._sequence = sequence
        self._time_ns = time_ns
        self._writer = FieldWriter()
        self._changes: list[ObjectChange] = []
        self._header_bytes = 0
        # The object that the last change created, if it was a creation.
        self._last_created: StoredObject | None = None

    @property
    def size_bytes(self) -> int:
        """An upper bound for the command's size."""
        return self._header_bytes + self._writer.size_bytes + _CHANGE_OVERHEAD_BYTES

    def __len__(self) -> int:
        return len(self._changes)

    @property
    def shared(self) -> list[Raw]:
        """The shared values that changes refer to by position."""
        return self._writer.shared

    def allow_schema(self, schema: int) -> None:
        """Accept the fields of `schema` from now on, because this entry upgrades the state."""
        self._allowed_schema = schema

    def mark(self) -> tuple[int, int, tuple[int, int]]:
        """Return the current position for `rollback_to`."""
        return len(self._changes), self._header_bytes, self._writer.mark()

    def rollback_to(self, mark: tuple[int, int, tuple[int, int]]) -> None:
        """Drop the changes added since the mark."""
        count, self._header_bytes, writer_mark = mark
        del self._changes[count:]
        self._last_created = None
        self._writer.rollback_to(writer_mark)

    def add(
        self, codec: FieldCodec, old: StoredObject | None, new: StoredObject | None
    ) -> ObjectChange:
        """Add a change. `old` is None for a creation, and `new` is None for a removal."""
        table, previous = codec.table, self._last_created
        self._last_created = new if old is None else None
        if new is None:
            assert old is not None
            change = ObjectChange(Action.REMOVE, table.kind, old.id, {}, {})
        else:
            if old is not None:
                action, base = Action.UPDATE, old
            elif (
                previous and self._schema >= COPIES_SCHEMA and table.is_in_same_group(previous, new)
            ):
                action, base = Action.COPY, previous
            else:
                action, base = Action.CREATE, codec.blank
            values = codec.diff(base, new)
            allowed = self._allowed_schema
            if allowed < SCHEMA and compute_required_schema(table, values) > allowed:
                raise NeedsNewerManagers(table.kind)
            own, shared_positions = self._writer.write(table, values)
            change = ObjectChange(action, table.kind, new.id, own, shared_positions)
        self._changes.append(change)
        self._header_bytes += len(change.id) + _CHANGE_OVERHEAD_BYTES
        return change

    def add_times(self, meta: Meta) -> None:
        """Make the last change, an update, set the object's times."""
        change, times = self._changes[-1], Raw(_ENCODER.encode((meta.created_ns, meta.updated_ns)))
        self._changes[-1] = msgspec.structs.replace(change, own=change.own | {TIMES_FIELD: times})
        self._header_bytes += _CHANGE_OVERHEAD_BYTES

    def encode(self, schema: int) -> bytes:
        """Encode the command. If `schema` is newer, applying the command upgrades the state."""
        body = _Body(self._sequence, self._time_ns, self._writer.shared, self._changes)
        return _ENCODER.encode(Envelope(schema, Raw(_ENCODER.encode(body))))


def split_times(change: ObjectChange, index: int) -> tuple[ObjectChange, Meta]:
    """Return a change without its `TIMES_FIELD`, and that metadata. Errors: UnreadableState."""
    own = dict(change.own)
    try:
        meta = Meta(index, *_TIMES.decode(own.pop(TIMES_FIELD)))
    except msgspec.MsgspecError as error:
        raise UnreadableState(f"{change.kind}.{TIMES_FIELD}: {error}") from error
    return msgspec.structs.replace(change, own=own), meta


def decode_command(data: bytes) -> Command:
    """Return the command, with its fields converted to the current schema.

    Errors:  NewerSchema, UnreadableState.
    """
    schema, body = decode_envelope(data)
    try:
        decoded = _BODY.decode(body)
    except msgspec.MsgspecError as error:
        raise UnreadableState(f"invalid command: {error}") from error
    if not needs_migration(schema):
        return Command(schema, decoded.sequence, decoded.time_ns, decoded.shared, decoded.changes)
    return _migrate(decoded, schema)


def decode_envelope(data: bytes) -> tuple[int, Raw]:
    """Return the schema and the encoded content. Errors: NewerSchema, UnreadableState."""
    try:
        envelope = _ENVELOPE.decode(data)
    except msgspec.MsgspecError as error:
        raise UnreadableState(f"invalid envelope: {error}") from error
    if envelope.schema > SCHEMA:
        raise NewerSchema(envelope.schema, SCHEMA)
    return envelope.schema, envelope.body


def _migrate(command: _Body, schema: int) -> Command:
    changes = []
    for change in command.changes:
        shared = {name: command.shared[i] for name, i in change.shared_positions.items()}
        fields = migrate_fields(schema, change.kind, change.own | shared)
        changes.append(ObjectChange(change.action, change.kind, change.id, fields, {}))
    return Command(schema, command.sequence, command.time_ns, [], changes)
