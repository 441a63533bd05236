"""Choose how rsync sends the files that have changed.

rsync passes over an unchanged block quickly, but searches a changed one byte by byte, at 10 to 80
MB/s on one core. So blocks should be as small as a database's pages, large files should be searched
in parallel, and a fast link may carry whole files sooner.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from agent.data.copy.core.listing import Entry

LARGE_FILE_BYTES: Final = 32 << 20

_PAGE_BYTES: Final = 8 << 10
_MAX_BLOCK_BYTES: Final = 128 << 10
_MAX_BLOCKS: Final = 1 << 20  # of one file; the sender needs 40 bytes of memory for each
_MIN_SAMPLE_BYTES: Final = 64 << 20


class Rates(NamedTuple):
    """The size of the stale files that a live pass has handled per second; 0 if it is unknown."""

    whole_bytes_per_s: float = 0.0
    delta_bytes_per_s: float = 0.0

    @property
    def prefers_whole_files(self) -> bool:
        """Whether sending whole files has been faster than searching them."""
        return 0 < self.delta_bytes_per_s < self.whole_bytes_per_s

    def record(self, size_bytes: int, duration_s: float, *, is_whole: bool) -> Rates:
        """Return the rates after a pass. A small pass shows only its overhead."""
        if size_bytes < _MIN_SAMPLE_BYTES:
            return self
        if is_whole:
            return self._replace(whole_bytes_per_s=size_bytes / duration_s)
        return self._replace(delta_bytes_per_s=size_bytes / duration_s)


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
