"""Fake container logs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Collection
from dataclasses import dataclass, field

from agent.executor.interface import END_OF_BACKLOG, ContainerLogChunk
from skep.api.errors import NoSuchContainer
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions, LogPosition

# A chunk names its task on the wire only together with a position.
START = LogPosition(0, 1)


@dataclass
class FakeTaskLogs:
    """Implements `TaskLogReader`: `chunks` by container id; a followed log never ends."""

    chunks: dict[str, list[bytes | ContainerLogChunk]] = field(default_factory=dict)
    reads: list[tuple[str, LogOptions, str]] = field(default_factory=list)
    kept_chunks: list[ContainerLogChunk] = field(default_factory=list)
    search_done: asyncio.Event | None = None
    kept_reads: list[tuple[KeptLogSelector, LogOptions, set[str]]] = field(default_factory=list)

    async def read_kept(
        self, selector: KeptLogSelector, options: LogOptions, skipped_task_ids: Collection[str]
    ) -> AsyncGenerator[ContainerLogChunk, None]:
        """Yield `kept_chunks`, after any `search_done`."""
        self.kept_reads.append((selector, options, set(skipped_task_ids)))
        if self.search_done is not None:
            await self.search_done.wait()
        for chunk in self.kept_chunks:
            yield chunk

    async def read(
        self, container_id: str, options: LogOptions, context: str
    ) -> AsyncIterator[ContainerLogChunk]:
        """Yield the container's chunks."""
        self.reads.append((container_id, options, context))
        if container_id not in self.chunks:
            raise NoSuchContainer(container_id)
        for chunk in self.chunks[container_id]:
            yield ContainerLogChunk(chunk, START) if isinstance(chunk, bytes) else chunk
        if options.follow:
            yield END_OF_BACKLOG
            await asyncio.get_running_loop().create_future()
