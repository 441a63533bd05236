"""Merge the nodes' access logs by time, with one page of each node in memory."""

from __future__ import annotations

import asyncio
import heapq
from collections import deque
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from typing import Final

import msgspec

from manager.gateway_logs.node_log import LogQuery, NodeLog
from skep.api.gateway_logs import MAX_PAGE_ENTRIES
from skep.api.types.monitoring.traffic import GatewayLogEntry
from skep.api.types.nodes import has_engine
from skep.process.tasks import cancel, run_concurrently
from skep.process.times import from_api_time

_MAX_BUFFERED_ENTRIES: Final = 20_000
_MIN_PAGE_ENTRIES: Final = 20
_MAX_CONCURRENT_NODES: Final = 64
_MIN_POLL_S: Final = 0.5
_MAX_POLLS_PER_S: Final = 100
_FLUSH_INTERVAL_S: Final = 0.25
_MAX_QUEUED_PAGES: Final = 16
_ENCODER: Final = msgspec.json.Encoder()

_Entries = list[GatewayLogEntry]


class MergedLog:
    """The response to one query."""

    def __init__(self, query: LogQuery) -> None:
        self._query = query
        self._started_ns = query.clock.now_ns()
        self._logs: dict[str, NodeLog] = {}
        self._service_ids: list[str] | None = []
        self._calls = asyncio.Semaphore(_MAX_CONCURRENT_NODES)

    async def iter_lines(self) -> AsyncGenerator[bytes, None]:
        """Yield JSON lines: the past requests, and then with `follow` the new ones."""
        self._refresh()
        parts = [self._iter_history() if self._query.tail is None else self._iter_tail()]
        parts += [self._iter_new()] if self._query.follow else []
        for part in parts:
            async with aclosing(part):
                async for entries in part:
                    yield self._encode(entries)

    def _refresh(self) -> None:
        """Take up the nodes and services that are new in the cluster."""
        view, names = self._query.store.view(), self._query.node_names
        self._service_ids = self._query.services.list_ids(view)
        for node in view.nodes:
            is_wanted = not names or node.id in names or node.display_name in names
            if node.id not in self._logs and is_wanted and has_engine(node.description):
                self._logs[node.id] = NodeLog(self._query, node.id, self._started_ns)

    def _encode(self, entries: Iterable[GatewayLogEntry]) -> bytes:
        view, services = self._query.store.view(), self._query.services
        named = (services.add_names(view, entry) for entry in entries)
        return _ENCODER.encode_lines([entry for entry in named if entry is not None])

    async def _iter_tail(self) -> AsyncGenerator[_Entries, None]:
        newest: _Entries = []
        async with aclosing(self._iter_history()) as batches:
            async for batch in batches:
                newest += batch
        while newest:
            yield newest[: -MAX_PAGE_ENTRIES - 1 : -1]
            del newest[-MAX_PAGE_ENTRIES:]

    async def _iter_history(self) -> AsyncGenerator[_Entries, None]:
        """Yield the past requests by time; with `tail`, that many of them, the newest first."""
        logs, remaining = list(self._logs.values()), self._query.tail
        direction = 1 if remaining is None else -1
        limit = max(_MAX_BUFFERED_ENTRIES // max(len(logs), 1), _MIN_PAGE_ENTRIES)
        limit = min(limit, MAX_PAGE_ENTRIES, limit if remaining is None else remaining)
        pages = await run_concurrently(*(self._read_history(log, limit) for log in logs))
        batch: _Entries = []
        heap: list[tuple[int, int]] = []

        def push(index: int) -> None:
            # A note is not held back behind newer requests, which `tail` may never reach.
            page = pages[index]
            while page and (page[0].Error or page[0].Warning):
                batch.append(page.popleft())
            if page:
                heapq.heappush(heap, (direction * from_api_time(page[0].Time), index))

        for index in range(len(logs)):
            push(index)
        while heap and remaining != 0:
            _, index = heapq.heappop(heap)
            batch.append(pages[index].popleft())
            remaining = None if remaining is None else remaining - 1
            if len(batch) >= MAX_PAGE_ENTRIES:
                yield batch.copy()
                batch.clear()
            if remaining != 0 and not any(map(_is_request, pages[index])):
                pages[index] += await self._read_history(logs[index], limit)
            push(index)
        yield batch

    async def _read_history(self, log: NodeLog, limit: int) -> deque[GatewayLogEntry]:
        """Read pages until one has a request, since a page may have no match."""
        entries: deque[GatewayLogEntry] = deque()
        async with self._calls:
            while log.has_history and not any(map(_is_request, entries)):
                entries += await log.read_history(self._service_ids, limit)
        return entries

    async def _iter_new(self) -> AsyncGenerator[_Entries, None]:
        """Poll each node in a task of its own, so that a silent node delays no other."""
        pages: asyncio.Queue[_Entries] = asyncio.Queue(_MAX_QUEUED_PAGES)
        tasks: dict[str, asyncio.Task[None]] = {}
        try:
            while True:
                self._refresh()
                for node_id, log in self._logs.items():
                    if node_id not in tasks:
                        tasks[node_id] = asyncio.create_task(self._poll(log, pages))
                    elif tasks[node_id].done():
                        tasks[node_id].result()
                await self._query.clock.sleep(_FLUSH_INTERVAL_S)
                entries = [entry for _ in range(pages.qsize()) for entry in pages.get_nowait()]
                yield sorted(entries, key=lambda entry: from_api_time(entry.Time))
        finally:
            await cancel(*tasks.values())

    async def _poll(self, log: NodeLog, pages: asyncio.Queue[_Entries]) -> None:
        while log.node_id in self._query.store.view().nodes:
            if entries := await log.read_new(self._service_ids):
                await pages.put(entries)
            if not log.is_behind:
                await self._query.clock.sleep(max(_MIN_POLL_S, len(self._logs) / _MAX_POLLS_PER_S))


def _is_request(entry: GatewayLogEntry) -> bool:
    return not (entry.Error or entry.Warning)
