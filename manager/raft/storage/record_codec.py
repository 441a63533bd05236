"""Encrypt and checksum individual records of raft.db; reject damaged records.

Each payload is authenticated together with its location (table, keys, term), so that a record
cannot be read at another location. The checksum covers the encrypted payload and the location: it
distinguishes damage from a wrong key.
"""

from __future__ import annotations

import struct
import zlib
from typing import TypedDict

import msgspec

from manager.raft.core.messages import Entry, EntryKind, HardState, SnapshotMeta
from manager.raft.storage.cipher import Cipher

_ENTRY_LOCATION = struct.Struct(">cQQB")
_CHUNK_LOCATION = struct.Struct(">cQQ")
_SNAPSHOT_LOCATION = struct.Struct(">cQ")
_STATE_LOCATION = b"state"
_KEY_LENGTH = struct.Struct(">H")


class CorruptRecord(Exception):
    """A record is damaged."""


class StateRecord(msgspec.Struct, frozen=True, array_like=True):
    """The file's summary, which every transaction rewrites.

    sequence:                 the number of transactions so far.
    start_index, start_term:  the last compacted entry.
    last_index, last_term:    the last entry of the log.
    snapshot:                 the handle of the current snapshot, 0 for none.
    """

    raft_id: int
    sequence: int = 0
    hard_state: HardState = HardState()
    start_index: int = 0
    start_term: int = 0
    last_index: int = 0
    last_term: int = 0
    snapshot: int = 0


class SnapshotRecord(msgspec.Struct, frozen=True, array_like=True):
    """The header of a snapshot, whose chunks are numbered from 0."""

    meta: SnapshotMeta
    encoded_member_table: bytes = msgspec.field(name="about")
    chunk_count: int = msgspec.field(name="pieces")


class EncryptedColumns(TypedDict):
    """The two columns that every table has: an encrypted payload, and its checksum."""

    payload: bytes
    checksum: int


_state_decoder = msgspec.msgpack.Decoder(StateRecord)
_snapshot_decoder = msgspec.msgpack.Decoder(SnapshotRecord)
_encoder = msgspec.msgpack.Encoder()


class RecordCodec:
    """Encrypts and decrypts the records of one file."""

    def __init__(self, cipher: Cipher) -> None:
        self._cipher = cipher

    def seal_state(self, state: StateRecord) -> EncryptedColumns:
        """Encrypt the state record; return its payload and checksum."""
        return self._seal(_encoder.encode(state), _STATE_LOCATION)

    def open_state(self, payload: bytes, checksum: int) -> StateRecord:
        """Return the state. Errors: CorruptRecord, DecryptionFailed."""
        return _state_decoder.decode(self._open(payload, checksum, _STATE_LOCATION, "the state"))

    def seal_entry(self, entry: Entry) -> EncryptedColumns:
        """Encrypt an entry; return its payload and checksum."""
        location = _ENTRY_LOCATION.pack(b"e", entry.index, entry.term, entry.kind)
        return self._seal(_KEY_LENGTH.pack(len(entry.key)) + entry.key + entry.data, location)

    def open_entry(self, index: int, term: int, kind: int, payload: bytes, checksum: int) -> Entry:
        """Decrypt the entry in a row. Errors: CorruptRecord, DecryptionFailed."""
        description = f"entry {index}"
        try:
            location = _ENTRY_LOCATION.pack(b"e", index, term, kind)
            entry_kind = EntryKind(kind)
        except (struct.error, ValueError, TypeError) as error:
            raise CorruptRecord(f"{description} is damaged") from error
        plaintext = self._open(payload, checksum, location, description)
        key_end = _KEY_LENGTH.size + _KEY_LENGTH.unpack_from(plaintext)[0]
        return Entry(
            term=term,
            index=index,
            kind=entry_kind,
            data=plaintext[key_end:],
            key=plaintext[_KEY_LENGTH.size : key_end],
        )

    def seal_snapshot(self, handle: int, record: SnapshotRecord) -> EncryptedColumns:
        """Encrypt a snapshot's header; return its payload and checksum."""
        return self._seal(_encoder.encode(record), _SNAPSHOT_LOCATION.pack(b"s", handle))

    def open_snapshot(self, handle: int, payload: bytes, checksum: int) -> SnapshotRecord:
        """Return a snapshot's header. Errors: CorruptRecord, DecryptionFailed."""
        location = _SNAPSHOT_LOCATION.pack(b"s", handle)
        return _snapshot_decoder.decode(
            self._open(payload, checksum, location, "the snapshot's header")
        )

    def seal_chunk(self, handle: int, number: int, chunk: bytes) -> EncryptedColumns:
        """Encrypt a snapshot chunk; return its payload and checksum."""
        return self._seal(chunk, _CHUNK_LOCATION.pack(b"p", handle, number))

    def open_chunk(self, handle: int, number: int, payload: bytes, checksum: int) -> bytes:
        """Return a chunk of a snapshot. Errors: CorruptRecord, DecryptionFailed."""
        location = _CHUNK_LOCATION.pack(b"p", handle, number)
        return self._open(payload, checksum, location, f"chunk {number} of the snapshot")

    def _seal(self, plaintext: bytes, location: bytes) -> EncryptedColumns:
        payload = self._cipher.seal(plaintext, location)
        return {"payload": payload, "checksum": zlib.crc32(payload, zlib.crc32(location))}

    def _open(self, payload: bytes, checksum: int, location: bytes, description: str) -> bytes:
        if not isinstance(payload, bytes) or checksum != zlib.crc32(payload, zlib.crc32(location)):
            raise CorruptRecord(f"{description} is damaged")
        return self._cipher.open(payload, location)
