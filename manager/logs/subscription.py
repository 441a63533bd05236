"""One reader's log subscription, which merges the log streams of several nodes by time.

Each stream is a *source*. It sends its backlog of existing lines first, and in follow mode then
sends live output. Sources write to a `LogMerge` buffer, from which the reader takes the lines.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from manager.logs.core.lines import LineSplitter
from manager.logs.core.merge import LogMerge, Source
from manager.logs.core.selection import LogSelector
from manager.state.objects.task import Task
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from skep.process.notifier import Notifier

STALL_TIMEOUT_S = 60.0
"""Timeout for a stalled reader and, outside follow mode, for an unresponsive node."""
_BACKLOG_TIMEOUT_S = 10.0
# Shorter timeout for sources that would delay live output: sources that join later, and nodes of
# old releases, which never report the end of their backlog.
_LIVE_TIMEOUT_S = 1.0
_STALLED_MESSAGE = "Error grabbing logs: the reader did not keep up, and was dropped\n"
_INCOMPLETE_MESSAGE = (
    "Error grabbing logs: warning: incomplete log stream. some logs could not be retrieved "
    "for the following reasons: {}\n"
)


class ReaderStalled(Exception):
    """The reader has not read for too long."""


@dataclass(frozen=True, slots=True)
class LogChunk:
    """A chunk of output for a reader, with each task's log position after the chunk."""

    data: bytes
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


class Subscription:
    """One client's subscription.

    positions:  how far each task's log has been received; the reader may be further behind.
    started_ns: when the reader subscribed.
    is_closed:  the subscription accepts no more output.
    """

    def __init__(
        self,
        subscription_id: str,
        selector: LogSelector,
        options: LogOptions,
        positions: dict[str, LogPosition],
        started_ns: int,
    ) -> None:
        self.started_ns = started_ns
        self.id = subscription_id
        self.selector = selector
        self.options = options
        self.positions = positions
        self.tasks_by_node: dict[str, set[str]] = {}
        self.is_closed = False
        self.is_leadership_lost = False
        self._merge = LogMerge(follow=options.follow)
        self._splitters: dict[str, LineSplitter] = {}
        self._unclaimed: dict[str, list[Source]] = {}
        self._blocked: dict[Source, Notifier] = {}
        self._problems: dict[str, None] = {}  # an ordered set
        self._is_stalled = False
        self._poll_count = 0
        self._changed = Notifier()
        self._now_s = asyncio.get_running_loop().time

    async def read(self) -> LogChunk | None:
        """Wait for the next lines; return None at the end of the log."""
        while not self.is_leadership_lost:
            now_s = self._now_s()
            self._poll_count += 1
            if not self.options.follow:
                self._drop_silent_sources(now_s)
            data, positions = self._merge.release(now_s)
            for source, notifier in self._blocked.items():
                if self._merge.has_room(source):
                    notifier.notify()
            if data:
                return LogChunk(data, positions)
            is_complete = not self.options.follow and not self._merge.sources
            if self.is_closed or (is_complete and self._merge.is_empty):
                break
            wake_s = min(self._merge.compute_wake_time_s(now_s), now_s + _BACKLOG_TIMEOUT_S)
            with suppress(TimeoutError):
                async with asyncio.timeout_at(wake_s):
                    await self._changed.wait()
        return None

    def describe_error(self) -> str:
        """Return the message that ends an incomplete log; "" for a complete one."""
        if self._is_stalled:
            return _STALLED_MESSAGE
        return _INCOMPLETE_MESSAGE.format(", ".join(self._problems)) if self._problems else ""

    def expect_source(self, node_id: str, *, is_legacy: bool) -> None:
        """Make the merge wait for a stream that a node has been asked to open."""
        delays_live_output = self.options.follow and (is_legacy or self._poll_count > 0)
        timeout_s = _LIVE_TIMEOUT_S if delays_live_output else _BACKLOG_TIMEOUT_S
        source = Source(node_id, timeout_s, self._now_s(), is_legacy=is_legacy)
        self._merge.sources.add(source)
        self._unclaimed.setdefault(node_id, []).append(source)

    def claim_source(self, node_id: str) -> Source:
        """Match a stream that a node has opened to an expected source, or else to a new source."""
        if not self._unclaimed.get(node_id):
            self.expect_source(node_id, is_legacy=False)
        return self._unclaimed[node_id].pop(0)

    async def wait_for_room(self, source: Source) -> bool:
        """Wait until a source may write; return False if the source has been closed.

        Errors:  ReaderStalled.
        """
        source.is_blocked = True
        notifier = self._blocked[source] = Notifier()
        try:
            while source in self._merge.sources and not self._merge.has_room(source):
                poll_count = self._poll_count
                with suppress(TimeoutError):
                    async with asyncio.timeout(STALL_TIMEOUT_S):
                        await notifier.wait()
                if poll_count == self._poll_count and source in self._merge.sources:
                    self._is_stalled = True
                    self.close()
                    raise ReaderStalled
        finally:
            source.is_blocked = False
            del self._blocked[source]
        return source in self._merge.sources

    def write(
        self,
        source: Source,
        task_id: str,
        data: bytes,
        position: LogPosition | None,
        watermark_ns: int,
    ) -> None:
        """Add a chunk of a task's log. Call `wait_for_room` first."""
        source.last_seen_s = self._now_s()
        if source.is_legacy and position is not None:
            watermark_ns = position.moment_ns
        source.watermark_ns = max(source.watermark_ns, watermark_ns)
        splitter = LineSplitter(keeps_timestamps=self.options.timestamps)
        if task_id in self.tasks_by_node[source.node_id]:
            splitter = self._splitters.setdefault(task_id, splitter)
        else:
            position = None
        if position is not None:
            self.positions[task_id] = position
        self._merge.add(task_id, splitter.split(data), position, source.last_seen_s)
        self._changed.notify()

    def finish(self, source: Source, problem: str = "") -> None:
        """Stop waiting for a source that has ended, or has failed with `problem`."""
        if source not in self._merge.sources:
            return
        self._merge.sources.remove(source)
        if problem:
            self.add_problem(problem)
        if source in self._unclaimed[source.node_id]:
            self._unclaimed[source.node_id].remove(source)
        if source in self._blocked:
            self._blocked[source].notify()
        self._changed.notify()

    def add_problem(self, problem: str) -> None:
        """Record why the log is incomplete. Ignored in follow mode, which has no final message."""
        if not self.options.follow:
            self._problems[problem] = None

    def drop_task(self, task: Task) -> None:
        """Drop a deleted task, so that a long subscription does not grow without bound."""
        self.tasks_by_node.get(task.node_id, set()).discard(task.id)
        self.positions.pop(task.id, None)
        self._splitters.pop(task.id, None)

    def on_node_unavailable(self, node_id: str) -> None:
        """Record that a node is not connected; follow mode resumes when it reconnects."""
        self.add_problem(f"node {node_id} is not available")

    def on_node_lost(self, node_id: str) -> None:
        """Stop waiting for a node that has disconnected."""
        for source in [source for source in self._merge.sources if source.node_id == node_id]:
            self.finish(source)
            self.on_node_unavailable(node_id)

    def close(self) -> None:
        """Accept no more output, and wake the reader and all writers."""
        self.is_closed = True
        for source in list(self._merge.sources):
            self.finish(source)
        self._changed.notify()

    def _drop_silent_sources(self, now_s: float) -> None:
        for source in list(self._merge.sources):
            if now_s > source.deadline_s + STALL_TIMEOUT_S:
                self.finish(source, f"node {source.node_id} does not respond")
