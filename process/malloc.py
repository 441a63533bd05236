"""Limit glibc's malloc arenas; by default each thread has its own, which retains freed memory."""

from __future__ import annotations

from process import linux

# From <malloc.h>.
_M_ARENA_MAX = -8
_MAX_ARENAS = 2


def limit_malloc_arenas() -> None:
    """Make all threads share two arenas, if the C library supports it."""
    linux.mallopt(_M_ARENA_MAX, _MAX_ARENAS)
