"""Limit the C library's heaps; otherwise each thread has its own, and keeps what was freed."""

from __future__ import annotations

from process import linux

# From <malloc.h>.
_M_ARENA_MAX = -8
_ARENAS = 2


def share_heaps() -> None:
    """Make all threads share two heaps, if the C library supports it."""
    linux.mallopt(_M_ARENA_MAX, _ARENAS)
