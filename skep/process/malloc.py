"""Keep glibc's allocator from retaining freed memory."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from weakref import WeakSet

from skep.process import linux

# From <malloc.h>.
_M_ARENA_MAX = -8
_MAX_ARENAS = 2
_TRIM_DELAY_S = 0.5

_loops_with_pending_trim: WeakSet[asyncio.AbstractEventLoop] = WeakSet()


def limit_malloc_arenas() -> None:
    """Make all threads share two arenas, if the C library supports it; by default each has one."""
    linux.mallopt(_M_ARENA_MAX, _MAX_ARENAS)


def schedule_malloc_trim() -> None:
    """Schedule `malloc_trim` in a thread after a short delay, coalescing repeated calls."""
    loop = asyncio.get_running_loop()
    if loop not in _loops_with_pending_trim:
        _loops_with_pending_trim.add(loop)
        loop.call_later(_TRIM_DELAY_S, _trim, loop)


def _trim(loop: asyncio.AbstractEventLoop) -> None:
    _loops_with_pending_trim.discard(loop)
    with suppress(RuntimeError):  # the executor has shut down
        loop.run_in_executor(None, linux.malloc_trim)
