"""Sync the leader's marks to the disk, so that it notices when that disk goes back in time.

A mark is confirmed only once it is durable. So no power cut can take a confirmed one away.
"""

from __future__ import annotations

import asyncio
from typing import Never

import structlog

from agent.hooks import HeartbeatHooks, Hooks
from agent.swarm.core.node_state import SavedMark
from agent.swarm.ports.node_file import NodeFile
from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest, HeartbeatResponse
from skep.api.errors import Internal

log = structlog.get_logger(__name__)


class DiskMarks:
    """`current` is the mark on the disk; None while it is unknown or damaged."""

    def __init__(self, file: NodeFile) -> None:
        self.current: SavedMark | None = None
        self._file = file
        self._next = SavedMark()
        self._is_due = asyncio.Event()

    def build_hooks(self) -> Hooks:
        """Return the hooks that read, write and confirm the marks."""
        return Hooks(
            start=self._load,
            loops={"disk marks": self._write_marks},
            heartbeat=HeartbeatHooks("mark reports", fill=self._fill, on_response=self._receive),
        )

    async def _load(self) -> None:
        try:
            self.current = await self._file.load_mark()
        except Internal as error:
            log.warning("swarm.mark_unreadable", error=error.message)

    def _fill(self, request: HeartbeatRequest) -> None:
        mark = self.current or SavedMark()
        request.disk_mark.number, request.disk_mark.time_ns = mark.number, mark.time_ns

    def _receive(self, response: HeartbeatResponse) -> None:
        if response.HasField("next_mark"):
            self._next = SavedMark(response.next_mark.number, response.next_mark.time_ns)
            self._is_due.set()

    async def _write_marks(self) -> Never:
        while True:
            await self._is_due.wait()
            self._is_due.clear()
            mark = self._next
            try:
                await self._file.save_mark(mark)
            except Internal as error:  # the leader issues another
                log.warning("swarm.mark_not_saved", error=error.message)
            else:
                self.current = mark
