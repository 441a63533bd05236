"""Waits that Ctrl-C ends on any system.

On Windows, a signal does not wake a thread that blocks on a socket or a lock, so waits are cut into
short ones there.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, Final, TypeVar

if TYPE_CHECKING:
    import queue

T = TypeVar("T")

_MAX_WINDOWS_WAIT_S: Final = 0.25


def split_timeout(timeout_s: float | None) -> Iterator[float | None]:
    """Yield the time-outs of the attempts that make up one wait. None is no limit."""
    if sys.platform == "win32":
        deadline_s = time.monotonic() + (float("inf") if timeout_s is None else timeout_s)
        while (timeout_s := deadline_s - time.monotonic()) > _MAX_WINDOWS_WAIT_S:
            yield _MAX_WINDOWS_WAIT_S
        timeout_s = max(timeout_s, 0)
    yield timeout_s


def take_item(items: queue.Queue[T] | queue.SimpleQueue[T], timeout_s: float | None = None) -> T:
    """Return the next item of a queue. Errors: TimeoutError."""
    from queue import Empty  # noqa: PLC0415 - slow to import

    for attempt_s in split_timeout(timeout_s):
        with suppress(Empty):
            return items.get(timeout=attempt_s)
    raise TimeoutError("timed out")
