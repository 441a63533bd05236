"""Encode and decode snapshots of the store as a stream of small frames.

Each frame is a 4-byte big-endian length followed by the same [schema, body] envelope that commands
use. The first frame is the header, and the last is the trailer, which holds the object count. Each
frame in between is a chunk of rows of one kind. The order of rows depends only on the objects, so
equal states have equal snapshots. Readers accept any order.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Generator, Iterable, Iterator
from operator import attrgetter
from typing import Any, Final, TypeAlias

import msgspec
from msgspec import Raw, Struct, structs
from msgspec.msgpack import Decoder, Encoder

from manager.state.core.codec import FieldCodec, FieldReader, FieldWriter, get_codec
from manager.state.core.command import decode_envelope
from manager.state.core.draft import StoreDraft
from manager.state.core.errors import UnreadableState
from manager.state.core.migrate import COPIES_SCHEMA, migrate_fields, needs_migration
from manager.state.core.state import StoreState, empty_state
from manager.state.core.table_state import NO_LOCK, Lock, TableState
from manager.state.objects.meta import Meta, StoredObject

FORMAT: Final = "skep-store"
CHUNK_OBJECTS: Final = 250
CHUNK_BYTES: Final = 256 * 1024
_LENGTH_BYTES: Final = 4
# The number of objects to group or load per step; a step takes a few milliseconds.
_STEP_OBJECTS: Final = 2_000

_Groups: TypeAlias = dict[tuple[str, str], list[StoredObject]]


class Row(Struct, frozen=True, array_like=True, gc=False):
    """One object: its metadata, its inline fields (`own`), and indexes into `RowChunk.shared`."""

    id: str
    version_index: int
    created_ns: int
    updated_ns: int
    own: dict[str, Raw]
    shared_positions: dict[str, int]


class SnapshotHeader(Struct, frozen=True, tag="head", kw_only=True):
    """The position of the snapshot's state in the log."""

    format: str
    version: int
    sequence: int


class RowChunk(Struct, frozen=True, tag="rows", kw_only=True, omit_defaults=True):
    """A batch of objects of one kind.

    If `has_copies` is set, each row after the first is delta-encoded against the previous row.
    """

    kind: str
    shared: list[Raw]
    rows: list[Row]
    has_copies: bool = False


class SnapshotTrailer(Struct, frozen=True, tag="tail", kw_only=True):
    """The end of the snapshot; a snapshot without it is incomplete."""

    objects: int


_ENCODER: Final = Encoder()
_FRAME_DECODER: Final[Decoder[SnapshotHeader | RowChunk | SnapshotTrailer]] = Decoder(
    SnapshotHeader | RowChunk | SnapshotTrailer
)


def encode_snapshot(state: StoreState) -> Iterator[bytes]:
    """Encode a snapshot in steps of a few milliseconds; each step yields a frame or b"".

    A state never changes, so this can run between other work, or in its own thread.
    """
    schema = state.schema
    yield _encode_frame(
        schema, SnapshotHeader(format=FORMAT, version=state.version, sequence=state.sequence)
    )
    count = sum(table.size() for table in state.tables.values())
    groups_by_kind: dict[str, _Groups] = {}
    for kind in state.tables:
        if state.tables[kind].size():
            groups_by_kind[kind] = yield from _group_objects(state.tables[kind])
    # Drop the state, so that superseded objects are freed as each group is encoded, not at the end.
    del state
    for kind, groups in groups_by_kind.items():
        has_copies = schema >= COPIES_SCHEMA and any(group for group, _ in groups)
        yield from _encode_groups(_ChunkWriter(get_codec(kind), schema, has_copies), groups)
    yield _encode_frame(schema, SnapshotTrailer(objects=count))


def _group_objects(table: TableState[Any]) -> Generator[bytes, None, _Groups]:
    """Return the objects by group, so that neighbours differ in few fields.

    Each group is split by id prefix, since sorting a whole group in one step could take too long.
    """
    groups: defaultdict[tuple[str, str], list[StoredObject]] = defaultdict(list)
    for count, item in enumerate(table.all(), 1):
        groups[table.table.group(item), item.id[:1]].append(item)
        if count % _STEP_OBJECTS == 0:
            yield b""
    return groups


def _encode_groups(writer: _ChunkWriter, groups: _Groups) -> Iterator[bytes]:
    for key in sorted(groups):
        for item in sorted(groups.pop(key), key=attrgetter("id")):
            if writer.add(item):
                yield writer.flush()
    if writer.rows:
        yield writer.flush()


def decode_snapshot(
    chunks: Iterable[bytes], reader: FieldReader, lock: Lock = NO_LOCK
) -> StoreState:
    """Decode a snapshot of the current or an older schema; `chunks` may be split anywhere.

    Errors:  NewerSchema; UnreadableState for an incomplete or damaged snapshot.
    """
    loader = _SnapshotLoader(reader, lock)
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        offset = 0
        while (end := _frame_end(buffer, offset)) <= len(buffer):
            loader.read(bytes(buffer[offset + _LENGTH_BYTES : end]))
            offset = end
        del buffer[:offset]
    if buffer:
        raise UnreadableState("the snapshot is incomplete")
    return loader.finish()


def _frame_end(buffer: bytearray, offset: int) -> int:
    length = int.from_bytes(buffer[offset : offset + _LENGTH_BYTES], "big")
    return offset + _LENGTH_BYTES + length


class _ChunkWriter:
    """Groups objects of one kind into chunks of limited size."""

    def __init__(self, codec: FieldCodec, schema: int, has_copies: bool) -> None:
        self._codec = codec
        self._schema = schema
        self._has_copies = has_copies
        self._reset()

    def _reset(self) -> None:
        self._writer = FieldWriter()
        self._base = self._codec.blank
        self.rows: list[Row] = []

    def add(self, item: StoredObject) -> bool:
        """Add an object; return whether the chunk is full."""
        values = self._codec.diff(self._base, item)
        if self._has_copies:
            self._base = item
        own, shared_positions = self._writer.write(self._codec.table, values)
        meta = item.meta
        self.rows.append(
            Row(
                item.id, meta.version_index, meta.created_ns, meta.updated_ns, own, shared_positions
            )
        )
        return len(self.rows) >= CHUNK_OBJECTS or self._writer.size_bytes >= CHUNK_BYTES

    def flush(self) -> bytes:
        """Return the chunk and start the next one."""
        kind = self._codec.table.kind
        chunk = RowChunk(
            kind=kind, shared=self._writer.shared, rows=self.rows, has_copies=self._has_copies
        )
        self._reset()
        return _encode_frame(self._schema, chunk)


class _SnapshotLoader:
    """Builds a state from the frames of a snapshot."""

    def __init__(self, reader: FieldReader, lock: Lock) -> None:
        self._reader = reader
        self._draft = StoreDraft(empty_state(lock))
        self._header: SnapshotHeader | None = None
        self._metas: dict[Meta, Meta] = {}
        self._count = self._unmerged_count = 0
        self._is_complete = False

    def read(self, frame: bytes) -> None:
        schema, body = decode_envelope(frame)
        try:
            part = _FRAME_DECODER.decode(body)
        except msgspec.MsgspecError as error:
            raise UnreadableState(f"not a snapshot frame: {error}") from error
        if isinstance(part, SnapshotHeader) != (self._header is None) or self._is_complete:
            raise UnreadableState("the frames of the snapshot are in the wrong order")
        match part:
            case SnapshotHeader():
                if part.format != FORMAT:
                    raise UnreadableState(f"this is a snapshot of {part.format!r}")
                self._header = part
                self._draft.schema = schema
            case RowChunk():
                self._load_chunk(part, schema)
            case SnapshotTrailer():
                self._is_complete = part.objects == self._count

    def finish(self) -> StoreState:
        if self._header is None or not self._is_complete:
            raise UnreadableState("the snapshot is incomplete")
        state = self._draft.freeze(version=self._header.version, sequence=self._header.sequence)
        if sum(table.size() for table in state.tables.values()) != self._count:
            raise UnreadableState("an object occurs twice in the snapshot")
        return state

    def _load_chunk(self, chunk: RowChunk, schema: int) -> None:
        codec = get_codec(chunk.kind)
        table, rows = self._draft.table(codec.table), chunk.rows
        if needs_migration(schema):
            rows = [_migrate_row(row, chunk, schema) for row in rows]
        base = codec.blank
        for row in rows:
            meta = Meta(row.version_index, row.created_ns, row.updated_ns)
            meta = self._metas.setdefault(meta, meta)
            item = self._reader.read(codec, base, row, chunk.shared, meta)
            table.put(row.id, item)
            if chunk.has_copies:
                base = item
        self._count += len(rows)
        self._unmerged_count += len(rows)
        if self._unmerged_count >= _STEP_OBJECTS:
            self._draft = StoreDraft(self._draft.freeze(version=0, sequence=0))
            self._metas.clear()
            self._unmerged_count = 0


def _migrate_row(row: Row, chunk: RowChunk, schema: int) -> Row:
    shared = {name: chunk.shared[position] for name, position in row.shared_positions.items()}
    own = migrate_fields(schema, chunk.kind, {**row.own, **shared})
    return structs.replace(row, own=own, shared_positions={})


def _encode_frame(schema: int, part: SnapshotHeader | RowChunk | SnapshotTrailer) -> bytes:
    body: Any = [schema, Raw(_ENCODER.encode(part))]
    data = _ENCODER.encode(body)
    return len(data).to_bytes(_LENGTH_BYTES, "big") + data
