"""Choose how rsync sends the files that have changed.

rsync passes over an unchanged block quickly, but searches a changed one byte by byte, at 10 to 80
MB/s on one core. So blocks should be as small as a database's pages, and large files should be
searched in parallel.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from agent.data.copy.core.listing import Entry

LARGE_FILE_BYTES: Final = 32 << 20

_PAGE_BYTES: Final = 8 << 10
_MAX_BLOCK_BYTES: Final = 128 << 10
_MAX_BLOCKS: Final = 1 << 20  # of one file; the sender needs 40 bytes of memory for each


def choose_block_bytes(max_file_bytes: int) -> int:
    """Return the size of rsync's blocks."""
    block_bytes = _PAGE_BYTES
    while max_file_bytes > block_bytes * _MAX_BLOCKS and block_bytes < _MAX_BLOCK_BYTES:
        block_bytes *= 2
    return block_bytes


def split_evenly(entries: Iterable[Entry], count: int) -> list[list[Entry]]:
    """Return at most `count` groups of files, with similar sizes."""
    groups: list[list[Entry]] = [[] for _ in range(count)]
    sizes = [0] * count
    for entry in sorted(entries, key=lambda entry: -entry.size_bytes):
        smallest = sizes.index(min(sizes))
        groups[smallest].append(entry)
        sizes[smallest] += entry.size_bytes
    return [group for group in groups if group]
