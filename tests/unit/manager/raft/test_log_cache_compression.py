"""Compression of old log entries."""

from __future__ import annotations

import os

from manager.raft.core.messages import Entry
from manager.raft.log_cache import compress, decompress, uncompressed_size


def entry(index: int, term: int = 1, size: int = 8000) -> Entry:
    """Return an entry with unique data."""
    seed = f"{term}.{index} "
    return Entry(term=term, index=index, data=(seed * size)[:size].encode(), key=b"k%d" % index)


def test_compression_round_trips_and_skips_small_entries() -> None:
    large, small = entry(1), entry(2, size=100)

    assert (large, len(large.data)) == (
        decompress(compress(large)),
        uncompressed_size(compress(large)),
    )
    assert len(compress(large).data) < len(large.data) // 4
    assert compress(small) is small
    assert compress(compress(large)) == compress(large)


def test_incompressible_data_round_trips() -> None:
    noise = Entry(term=1, index=1, data=os.urandom(9000))

    assert noise == decompress(compress(noise))
