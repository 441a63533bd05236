"""Compression of old log entries, which are rarely read."""

from __future__ import annotations

import zlib
from typing import Final

from manager.raft.core.messages import ENTRY_OVERHEAD_BYTES, Entry

_MIN_BYTES: Final = 4096  # smaller entries gain little
_LEVEL: Final = 1


class CompressedEntry(Entry, frozen=True, gc=False):
    """An entry with compressed data; size_bytes is its uncompressed length."""

    size_bytes: int = 0


def compress(entry: Entry) -> Entry:
    """Return a compressed copy of an entry; small or already compressed entries are unchanged."""
    if isinstance(entry, CompressedEntry) or len(entry.data) < _MIN_BYTES:
        return entry
    data = zlib.compress(entry.data, _LEVEL)
    return CompressedEntry(entry.term, entry.index, entry.kind, data, entry.key, len(entry.data))


def decompress(entry: Entry) -> Entry:
    """Return an entry with its data uncompressed."""
    if not isinstance(entry, CompressedEntry):
        return entry
    return Entry(entry.term, entry.index, entry.kind, zlib.decompress(entry.data), entry.key)


def uncompressed_size(entry: Entry) -> int:
    """Return the uncompressed length of an entry's data."""
    return entry.size_bytes if isinstance(entry, CompressedEntry) else len(entry.data)


def decompress_entries(entries: list[Entry], max_bytes: int) -> list[Entry]:
    """Decompress and return the leading entries whose total size fits in `max_bytes`.

    The first entry is always included, even if it is larger.
    """
    if len(entries) == 1:
        return [decompress(entries[0])]
    size, count = 0, 0
    for entry in entries:
        size += ENTRY_OVERHEAD_BYTES + uncompressed_size(entry) + len(entry.key)
        if size > max_bytes and count:
            break
        count += 1
    return [decompress(entry) for entry in entries[:count]]
