"""Merge the logs of several nodes by time, in bounded memory.

A *source* is one stream from a node. Its *watermark* is a lower bound on its future timestamps. A
line is released once all watermarks have reached its timestamp. When the buffer is full, only
sources whose watermark blocks the oldest line may add data; the excess is about one chunk per task.

If a source times out, the merge stops waiting for it, and its lines may then appear out of order.
Live output has no watermarks, so in follow mode each line waits for a short window, in which older
lines can arrive.
"""

from __future__ import annotations

import heapq
import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Final

from skep.api.types.monitoring.logs import LIVE_WATERMARK_NS, LogPosition

BUFFER_BYTES: Final = 1 << 20
MAX_BUFFER_BYTES: Final = 64 << 20
"""Beyond this size, lines are released without regard to the watermarks."""
CHUNK_BYTES: Final = 128 << 10
"""Lines are released in chunks of about this size. Each layer before a stalled reader keeps one."""
WINDOW_S: Final = 0.25


@dataclass(slots=True, eq=False)
class Source:
    """A stream of log chunks from a node.

    timeout_s:   how long the merge waits for the source's next chunk.
    last_seen_s: when its last chunk arrived, or when the stream was requested.
    is_legacy:   the node is too old to send watermarks, so this stream covers a single task.
    is_blocked:  the source is waiting for buffer space.
    """

    node_id: str
    timeout_s: float
    last_seen_s: float
    watermark_ns: int = 0
    is_legacy: bool = False
    is_blocked: bool = False

    @property
    def deadline_s(self) -> float:
        """The time at which the merge stops waiting for this source."""
        return math.inf if self.is_blocked else self.last_seen_s + self.timeout_s


class LogMerge:
    """The buffered lines of one subscription, and the sources that may send more."""

    def __init__(self, *, follow: bool) -> None:
        self.sources: set[Source] = set()
        self._follow = follow
        self._heap: list[tuple[int, int, bytes, str, LogPosition | None]] = []
        self._sequence = count()
        self._size_bytes = 0
        # One entry per delayed chunk: when its delay ends, and its newest line's timestamp.
        self._windows: deque[tuple[float, int]] = deque()
        self._due_ns = -1

    @property
    def is_empty(self) -> bool:
        """Whether all lines have been released."""
        return not self._heap

    def has_room(self, source: Source) -> bool:
        """Return whether a source may add a chunk."""
        if self._size_bytes < BUFFER_BYTES:
            return True
        return source.watermark_ns < self._heap[0][0] and self._size_bytes < MAX_BUFFER_BYTES

    def add(
        self,
        task_id: str,
        runs: Sequence[tuple[int, bytes]],
        position: LogPosition | None,
        now_s: float,
    ) -> None:
        """Buffer a chunk split by `LineSplitter`. `position` is the log position at its end."""
        for number, (time_ns, data) in enumerate(runs, start=1):
            is_mid_chunk = position is not None and number < len(runs)
            end_position = LogPosition(time_ns + 1, 0) if is_mid_chunk else position
            heapq.heappush(self._heap, (time_ns, next(self._sequence), data, task_id, end_position))
            self._size_bytes += len(data)
        if runs and self._follow:
            self._windows.append((now_s + WINDOW_S, runs[-1][0]))

    def release(self, now_s: float) -> tuple[bytes, dict[str, LogPosition]]:
        """Remove and return the lines that are due, and each task's new log position."""
        while self._windows and self._windows[0][0] <= now_s:
            self._due_ns = max(self._due_ns, self._windows.popleft()[1])
        limit_ns = self._compute_limit_ns(now_s)
        parts: list[bytes] = []
        positions: dict[str, LogPosition] = {}
        released_bytes = 0
        while self._heap and self._heap[0][0] <= limit_ns and released_bytes < CHUNK_BYTES:
            _, _, data, task_id, position = heapq.heappop(self._heap)
            parts.append(data)
            released_bytes += len(data)
            if position is not None:
                positions[task_id] = position
        self._size_bytes -= released_bytes
        if not self._heap or self._heap[0][0] > self._due_ns:
            self._due_ns = -1
        return b"".join(parts), positions

    def compute_wake_time_s(self, now_s: float) -> float:
        """Return the next time at which lines may become due without new input, or infinity."""
        if not self._heap:
            return math.inf
        times_s = [source.deadline_s for source in self.sources]
        times_s += [self._windows[0][0]] if self._windows else []
        return min((time_s for time_s in times_s if time_s > now_s), default=math.inf)

    def _compute_limit_ns(self, now_s: float) -> int:
        if self._size_bytes >= MAX_BUFFER_BYTES:
            return LIVE_WATERMARK_NS
        awaited = (source.watermark_ns for source in self.sources if source.deadline_s > now_s)
        limit_ns = min(awaited, default=LIVE_WATERMARK_NS)
        has_window = self._follow and self._size_bytes < BUFFER_BYTES
        return min(limit_ns, self._due_ns) if has_window else limit_ns
