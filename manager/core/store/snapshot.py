"""Dumps: the whole state in small pieces, in the state's own schema.

Layout: each piece is a 4-byte length (big-endian) and an envelope as in commands. The first piece
is the head; the last is the tail with the number of objects; the pieces between hold rows of one
kind each. Rows are sorted by kind and id, so equal states have equal dumps.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec
from msgspec import Raw, Struct
from msgspec.msgpack import Decoder, Encoder

from manager.core.objects.meta import Meta, StoredObject
from manager.core.store.codec import CODECS, FieldCodec, FieldReader, FieldWriter, codec_of
from manager.core.store.command import open_envelope
from manager.core.store.draft import StoreDraft
from manager.core.store.errors import UnreadableState
from manager.core.store.migrate import migrate_fields, needs_steps
from manager.core.store.state import StoreState, TableState, empty_state, ids_of
from manager.core.store.tables import TABLES

FORMAT: Final = "skep-store"
CHUNK_OBJECTS: Final = 250
CHUNK_BYTES: Final = 256 * 1024
_LENGTH_BYTES: Final = 4


class Row(Struct, frozen=True, array_like=True, gc=False):
    """One object: its meta, own fields, and positions of shared ones."""

    id: str
    version_index: int
    created_ns: int
    updated_ns: int
    own: dict[str, Raw]
    places: dict[str, int]


class SnapshotHeader(Struct, frozen=True, tag="head", kw_only=True):
    """The position of the dumped state in the log."""

    format: str
    version: int
    sequence: int


class RowChunk(Struct, frozen=True, tag="rows", kw_only=True):
    """Some objects of one kind."""

    kind: str
    shared: list[Raw]
    rows: list[Row]


class SnapshotTrailer(Struct, frozen=True, tag="tail", kw_only=True):
    """The end of the dump; a dump without it is incomplete."""

    objects: int


_ENCODER: Final = Encoder()
_PART: Final[Decoder[SnapshotHeader | RowChunk | SnapshotTrailer]] = Decoder(
    SnapshotHeader | RowChunk | SnapshotTrailer
)


def encode_snapshot(state: StoreState) -> Iterator[bytes]:
    """Yield the dump of a state piece by piece; each takes a few milliseconds.

    A state never changes, so this can run in its own thread.
    """
    schema = state.schema
    yield _framed(
        schema, SnapshotHeader(format=FORMAT, version=state.version, sequence=state.sequence)
    )
    count = 0
    for kind, table in state.tables.items():
        pieces = _Pieces(CODECS[kind], schema)
        for object_id in _in_order(table):
            if pieces.add(table.objects[object_id]):
                yield pieces.take()
        if pieces.rows:
            yield pieces.take()
        count += len(table.objects)
    yield _framed(schema, SnapshotTrailer(objects=count))


def _in_order(table: TableState[Any]) -> Iterator[str]:
    """Yield the ids in order. Sorting all at once would block other threads."""
    buckets = table.indexes["bucket"]
    for key in sorted(buckets):
        yield from sorted(ids_of(buckets[key]))


def decode_snapshot(chunks: Iterable[bytes], reader: FieldReader) -> StoreState:
    """Return the state of a dump in this schema or an older one, cut into any chunks.

    Errors:  NewerSchema; UnreadableState for an incomplete or damaged dump.
    """
    loader = _Loader(reader)
    buffer = bytearray()
    for chunk in chunks:
        buffer += chunk
        at = 0
        while (end := _end_of_piece(buffer, at)) <= len(buffer):
            loader.read(bytes(buffer[at + _LENGTH_BYTES : end]))
            at = end
        del buffer[:at]
    if buffer:
        raise UnreadableState("the dump is incomplete")
    return loader.finish()


def _end_of_piece(buffer: bytearray, at: int) -> int:
    length = int.from_bytes(buffer[at : at + _LENGTH_BYTES], "big")
    return at + _LENGTH_BYTES + length


class _Pieces:
    """Groups objects of one kind into pieces of limited size."""

    def __init__(self, codec: FieldCodec, schema: int) -> None:
        self._codec = codec
        self._schema = schema
        self._begin()

    def _begin(self) -> None:
        self._writer = FieldWriter()
        self._bytes = 0
        self.rows: list[Row] = []

    def add(self, item: StoredObject) -> bool:
        """Add an object; return whether the piece is full."""
        values = self._codec.changes(None, item)
        own, places, _ = self._writer.write(self._codec.table, values)
        meta = item.meta
        self.rows.append(
            Row(item.id, meta.version_index, meta.created_ns, meta.updated_ns, own, places)
        )
        self._bytes += sum(len(bytes(raw)) for raw in own.values())
        size_bytes = self._bytes + self._writer.size_bytes
        return len(self.rows) >= CHUNK_OBJECTS or size_bytes >= CHUNK_BYTES

    def take(self) -> bytes:
        """Return the piece and start the next one."""
        kind = self._codec.table.kind
        piece = RowChunk(kind=kind, shared=self._writer.shared, rows=self.rows)
        self._begin()
        return _framed(self._schema, piece)


class _Loader:
    """Builds a state from the pieces of a dump."""

    def __init__(self, reader: FieldReader) -> None:
        self._reader = reader
        self._draft = StoreDraft(empty_state())
        self._head: SnapshotHeader | None = None
        self._count = 0
        self._is_complete = False

    def read(self, piece: bytes) -> None:
        schema, body = open_envelope(piece)
        try:
            part = _PART.decode(body)
        except msgspec.MsgspecError as error:
            raise UnreadableState(f"not a piece of a dump: {error}") from error
        if isinstance(part, SnapshotHeader) != (self._head is None) or self._is_complete:
            raise UnreadableState("the pieces of the dump are in the wrong order")
        match part:
            case SnapshotHeader():
                if part.format != FORMAT:
                    raise UnreadableState(f"this is a dump of {part.format!r}")
                self._head = part
                self._draft.schema = schema
            case RowChunk():
                self._add(part, schema)
            case SnapshotTrailer():
                self._is_complete = part.objects == self._count

    def finish(self) -> StoreState:
        if self._head is None or not self._is_complete:
            raise UnreadableState("the dump is incomplete")
        return self._draft.freeze(version=self._head.version, sequence=self._head.sequence)

    def _add(self, piece: RowChunk, schema: int) -> None:
        codec = codec_of(piece.kind)
        table = self._draft.table(TABLES[piece.kind])
        for row in piece.rows:
            own, places = self._fields(row, piece, schema)
            values = self._reader.read(codec, own, places, piece.shared)
            meta = Meta(row.version_index, row.created_ns, row.updated_ns)
            if table.put(codec.build(None, row.id, meta, values)) is not None:
                raise UnreadableState(f"{piece.kind} {row.id} comes twice")
        self._count += len(piece.rows)

    @staticmethod
    def _fields(
        row: Row, piece: RowChunk, schema: int
    ) -> tuple[Mapping[str, Raw], Mapping[str, int]]:
        if not needs_steps(schema):
            return row.own, row.places
        own = {**row.own, **{name: piece.shared[at] for name, at in row.places.items()}}
        return migrate_fields(schema, piece.kind, own), {}


def _framed(schema: int, part: SnapshotHeader | RowChunk | SnapshotTrailer) -> bytes:
    body: Any = [schema, Raw(_ENCODER.encode(part))]
    data = _ENCODER.encode(body)
    return len(data).to_bytes(_LENGTH_BYTES, "big") + data
