"""Encode and decode snapshots of the store as a stream of small frames.

Layout: each frame is a 4-byte length (big-endian) and an envelope as in commands. The first frame
is the header; the last is the trailer with the number of objects; the frames between are chunks
with rows of one kind each. Rows are sorted by kind and id, so equal states have equal snapshots.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec
from msgspec import Raw, Struct
from msgspec.msgpack import Decoder, Encoder

from manager.core.objects.meta import Meta, StoredObject
from manager.core.store.codec import CODECS, FieldCodec, FieldReader, FieldWriter, get_codec
from manager.core.store.command import decode_envelope
from manager.core.store.draft import StoreDraft
from manager.core.store.errors import UnreadableState
from manager.core.store.migrate import migrate_fields, needs_migration
from manager.core.store.state import StoreState, TableState, empty_state, ids_of
from manager.core.store.tables import TABLES

FORMAT: Final = "skep-store"
CHUNK_OBJECTS: Final = 250
CHUNK_BYTES: Final = 256 * 1024
_LENGTH_BYTES: Final = 4


class Row(Struct, frozen=True, array_like=True, gc=False):
    """One object: its metadata, its inline fields, and indexes into `RowChunk.shared`."""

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


class RowChunk(Struct, frozen=True, tag="rows", kw_only=True):
    """A batch of objects of one kind."""

    kind: str
    shared: list[Raw]
    rows: list[Row]


class SnapshotTrailer(Struct, frozen=True, tag="tail", kw_only=True):
    """The end of the snapshot; a snapshot without it is incomplete."""

    objects: int


_ENCODER: Final = Encoder()
_FRAME_DECODER: Final[Decoder[SnapshotHeader | RowChunk | SnapshotTrailer]] = Decoder(
    SnapshotHeader | RowChunk | SnapshotTrailer
)


def encode_snapshot(state: StoreState) -> Iterator[bytes]:
    """Yield the snapshot of a state frame by frame; each takes a few milliseconds.

    A state never changes, so this can run in its own thread.
    """
    schema = state.schema
    yield _encode_frame(
        schema, SnapshotHeader(format=FORMAT, version=state.version, sequence=state.sequence)
    )
    count = 0
    for kind, table in state.tables.items():
        writer = _ChunkWriter(CODECS[kind], schema)
        for object_id in _sorted_ids(table):
            if writer.add(table.objects[object_id]):
                yield writer.flush()
        if writer.rows:
            yield writer.flush()
        count += len(table.objects)
    yield _encode_frame(schema, SnapshotTrailer(objects=count))


def _sorted_ids(table: TableState[Any]) -> Iterator[str]:
    """Yield the ids in order. Sorting all at once would block other threads."""
    buckets = table.indexes["bucket"]
    for key in sorted(buckets):
        yield from sorted(ids_of(buckets[key]))


def decode_snapshot(chunks: Iterable[bytes], reader: FieldReader) -> StoreState:
    """Decode a snapshot of the current or an older schema; `chunks` may be split anywhere.

    Errors:  NewerSchema; UnreadableState for an incomplete or damaged snapshot.
    """
    loader = _SnapshotLoader(reader)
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

    def __init__(self, codec: FieldCodec, schema: int) -> None:
        self._codec = codec
        self._schema = schema
        self._reset()

    def _reset(self) -> None:
        self._writer = FieldWriter()
        self._own_bytes = 0
        self.rows: list[Row] = []

    def add(self, item: StoredObject) -> bool:
        """Add an object; return whether the chunk is full."""
        values = self._codec.changes(None, item)
        own, shared_positions, _ = self._writer.write(self._codec.table, values)
        meta = item.meta
        self.rows.append(
            Row(
                item.id, meta.version_index, meta.created_ns, meta.updated_ns, own, shared_positions
            )
        )
        self._own_bytes += sum(len(bytes(raw)) for raw in own.values())
        size_bytes = self._own_bytes + self._writer.size_bytes
        return len(self.rows) >= CHUNK_OBJECTS or size_bytes >= CHUNK_BYTES

    def flush(self) -> bytes:
        """Return the chunk and start the next one."""
        kind = self._codec.table.kind
        chunk = RowChunk(kind=kind, shared=self._writer.shared, rows=self.rows)
        self._reset()
        return _encode_frame(self._schema, chunk)


class _SnapshotLoader:
    """Builds a state from the frames of a snapshot."""

    def __init__(self, reader: FieldReader) -> None:
        self._reader = reader
        self._draft = StoreDraft(empty_state())
        self._header: SnapshotHeader | None = None
        self._count = 0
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
        return self._draft.freeze(version=self._header.version, sequence=self._header.sequence)

    def _load_chunk(self, chunk: RowChunk, schema: int) -> None:
        codec = get_codec(chunk.kind)
        table = self._draft.table(TABLES[chunk.kind])
        for row in chunk.rows:
            own, shared_positions = self._fields(row, chunk, schema)
            values = self._reader.read(codec, own, shared_positions, chunk.shared)
            meta = Meta(row.version_index, row.created_ns, row.updated_ns)
            if table.put(codec.build(None, row.id, meta, values)) is not None:
                raise UnreadableState(f"{chunk.kind} {row.id} occurs twice")
        self._count += len(chunk.rows)

    @staticmethod
    def _fields(
        row: Row, chunk: RowChunk, schema: int
    ) -> tuple[Mapping[str, Raw], Mapping[str, int]]:
        if not needs_migration(schema):
            return row.own, row.shared_positions
        own = {
            **row.own,
            **{name: chunk.shared[index] for name, index in row.shared_positions.items()},
        }
        return migrate_fields(schema, chunk.kind, own), {}


def _encode_frame(schema: int, part: SnapshotHeader | RowChunk | SnapshotTrailer) -> bytes:
    body: Any = [schema, Raw(_ENCODER.encode(part))]
    data = _ENCODER.encode(body)
    return len(data).to_bytes(_LENGTH_BYTES, "big") + data
