"""Bound the memory that a block of a test allocates."""

from __future__ import annotations

import tracemalloc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def allocates_at_most(limit_bytes: int = 100_000_000) -> Iterator[None]:
    """Fail if Python's allocations inside the block peak above the limit."""
    tracemalloc.start()
    try:
        yield
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes <= limit_bytes
