"""An inotify instance that delivers its events on the event loop.

Source:  inotify(7).
"""

from __future__ import annotations

import asyncio
import os
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from skep.process import linux

IN_MODIFY = 0x2
IN_MOVED_TO = 0x80
IN_CREATE = 0x100
IN_MOVE_SELF = 0x800
IN_Q_OVERFLOW = 0x4000
IN_IGNORED = 0x8000
IN_ONESHOT = 0x80000000

_EVENT = struct.Struct("iIII")  # struct inotify_event: wd, mask, cookie, len
_READ_BYTES = 1 << 16


class Inotify:
    """Passes each batch of events to a callback, as pairs of watch descriptor and mask.

    The instance is created lazily, with the first watch, since Linux allows only 128 per user.
    """

    def __init__(self, on_events: Callable[[list[tuple[int, int]]], None]) -> None:
        self._on_events = on_events
        self._fd = -1

    @property
    def is_open(self) -> bool:
        """Whether the inotify file descriptor is open."""
        return self._fd >= 0

    def add_watch(self, path: Path, mask: int) -> int:
        """Watch a path, and return the watch descriptor. Errors: OSError."""
        if not self.is_open:
            self._fd = linux.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
            asyncio.get_running_loop().add_reader(self._fd, self._read_events)
        return linux.inotify_add_watch(self._fd, path, mask)

    def remove_watch(self, watch: int) -> None:
        """Remove a watch, unless the kernel or `close` has removed it already."""
        if self.is_open:
            with suppress(OSError):
                linux.inotify_rm_watch(self._fd, watch)

    def close(self) -> None:
        """Close the instance, which removes all watches."""
        if self.is_open:
            asyncio.get_running_loop().remove_reader(self._fd)
            os.close(self._fd)
            self._fd = -1

    def _read_events(self) -> None:
        try:
            data = os.read(self._fd, _READ_BYTES)
        except BlockingIOError:
            return
        events = []
        offset = 0
        while offset < len(data):
            watch, mask, _, name_bytes = _EVENT.unpack_from(data, offset)
            offset += _EVENT.size + name_bytes
            events.append((watch, mask))
        self._on_events(events)
