"""Limit the C library's heaps; otherwise each thread has its own, and keeps what was freed."""

from __future__ import annotations

import ctypes

# From <malloc.h>.
_M_ARENA_MAX = -8
_ARENAS = 2


def share_heaps() -> None:
    """Make all threads share two heaps, if the C library supports it."""
    tune = getattr(ctypes.CDLL(None), "mallopt", None)
    if tune is not None:
        tune(_M_ARENA_MAX, _ARENAS)
