"""Merge the events from the Raft log and from the nodes into one reader's stream.

The stream also has synthetic events: a *bookmark* carries a cursor, and a *gap* reports a loss.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from itertools import islice

import msgspec

from manager.monitoring.events.core.cursor import (
    Cursor,
    CursorTracker,
    EventPosition,
    parse_cursor,
    to_short_id,
)
from manager.monitoring.events.core.filters import StreamQuery
from manager.monitoring.events.core.updates import Update, apply_updates, build_gap, get_hostname
from manager.monitoring.events.log_source import find_position, follow_log, list_node_removals
from manager.monitoring.events.node_source import EventsEnv, read_node
from manager.state.objects.node import Node
from manager.state.refs import get_cluster
from skep.api.errors import InvalidArgument
from skep.api.types.monitoring.cluster_events import BOOKMARK, KEEPALIVE_S, ClusterEvent
from skep.api.types.nodes import has_engine
from skep.process.tasks import cancel

_LOG = "log"  # the Raft log's source name; node sources are named by node id
_MAX_QUEUED_BATCHES = 16
_MAX_MERGED_UPDATES = 20_000
_EVENTS_PER_CHUNK = 50
# How long a stream in follow mode waits for the nodes' histories, to merge them chronologically.
_HISTORY_TIMEOUT_S = 2.0
_TICK_S = 1.0
# Age of a cursor's *shared time*, the default position of all nodes. Every responsive node has
# reported a later time, so a cursor need not list these nodes individually.
_SHARED_TIME_AGE_NS = int(2 * KEEPALIVE_S * 1e9)
_ENCODER = msgspec.json.Encoder()


def find_start(env: EventsEnv, cursor_text: str, since_ns: int | None) -> Cursor:
    """Return the start position for a cursor or a `since` time; the default is now.

    Errors:  InvalidArgument.
    """
    view, now_ns = env.store.view(), env.clock.now_ns()
    cluster_key, end = to_short_id(get_cluster(view.clusters).id), EventPosition(view.version + 1)
    if not cursor_text:
        if since_ns is None:
            return Cursor(cluster_key, end, now_ns)
        if since_ns > now_ns:
            raise InvalidArgument("`since` is later than the manager's clock: pass a past time")
        return Cursor(cluster_key, find_position(env.store, since_ns), max(since_ns, 0))
    if since_ns is not None:
        raise InvalidArgument("`cursor` and `since` exclude each other: pass only one")
    cursor = parse_cursor(cursor_text)
    if cursor.cluster_key != cluster_key or not EventPosition(1) <= cursor.log <= end:
        raise InvalidArgument(
            "the cursor is from another cluster, or from before a restore: start without it"
        )
    return cursor


class ClusterEventStream:
    """One reader's stream. A slow reader blocks its sources, which report any loss as a gap."""

    def __init__(self, env: EventsEnv, query: StreamQuery) -> None:
        self._env = env
        self._query = query
        self._tracker = CursorTracker(query.start)
        self._batches: asyncio.Queue[tuple[str, list[Update]]] = asyncio.Queue(_MAX_QUEUED_BATCHES)
        self._sources: dict[str, asyncio.Task[None]] = {}

    async def iter_lines(self) -> AsyncGenerator[bytes, None]:
        """Yield JSON lines. Errors: Unavailable if this manager loses contact with the leader."""
        env, query = self._env, self._query
        leader_check = asyncio.create_task(self._check_leader())
        try:
            yield self._encode_bookmark("progress")
            self._start_source(_LOG, follow_log(env.store, query.start.log, query.event_filter))
            await self._update_node_sources()
            yield self._encode_gaps_of_removed_nodes()
            async with aclosing(self._deliver(leader_check)) as chunks:
                async for chunk in chunks:
                    yield chunk
            yield self._encode_bookmark("end")
        finally:
            await cancel(leader_check, *self._sources.values())

    async def _deliver(self, leader_check: asyncio.Task[None]) -> AsyncGenerator[bytes, None]:
        clock, follow = self._env.clock, self._query.follow
        pending_sources = set(self._sources)
        tick_due_s, bookmark_due_s = clock.now_s() + _TICK_S, clock.now_s() + KEEPALIVE_S
        while follow or pending_sources:
            updates = await self._collect(pending_sources)
            events = map(self._query.event_filter.render, apply_updates(self._tracker, updates))
            while chunk := _ENCODER.encode_lines(islice(events, _EVENTS_PER_CHUNK)):
                yield chunk
                await asyncio.sleep(0)
            if follow:
                pending_sources.clear()
            if clock.now_s() >= tick_due_s:
                tick_due_s = clock.now_s() + _TICK_S
                _raise_failure(leader_check, *self._sources.values())
                if follow:
                    await self._update_node_sources()
            if clock.now_s() >= bookmark_due_s:
                bookmark_due_s = clock.now_s() + KEEPALIVE_S - _TICK_S
                yield self._encode_bookmark("progress")

    async def _collect(self, pending_sources: set[str]) -> list[list[Update]]:
        """Return the next updates by source. Wait briefly for all sources in `pending_sources`."""
        updates: defaultdict[str, list[Update]] = defaultdict(list)
        count = 0
        with suppress(TimeoutError):
            async with asyncio.timeout(_HISTORY_TIMEOUT_S if pending_sources else _TICK_S):
                while count < _MAX_MERGED_UPDATES:
                    name, batch = await self._batches.get()
                    updates[name] += batch
                    count += len(batch)
                    pending_sources.discard(name)
                    if not pending_sources and self._batches.empty():
                        break
        return list(updates.values())

    def _start_source(self, name: str, source: AsyncGenerator[list[Update], None]) -> None:
        async def enqueue() -> None:
            async with aclosing(source):
                async for batch in source:
                    await self._batches.put((name, batch))
                    if not self._query.follow:
                        return

        self._sources[name] = asyncio.create_task(enqueue(), name=f"events.{name}")

    async def _update_node_sources(self) -> None:
        """Start the sources of new nodes, and stop the sources of removed nodes."""
        nodes = {node.id: node for node in self._env.store.view().nodes if self._is_selected(node)}
        for node_id in nodes.keys() - self._sources.keys():
            after_ns = self._tracker.add_node(node_id)
            self._start_source(node_id, read_node(self._env, nodes[node_id], after_ns, self._query))
        self._tracker.compact(nodes, self._env.clock.now_ns() - _SHARED_TIME_AGE_NS)
        await cancel(*map(self._sources.pop, self._sources.keys() - nodes.keys() - {_LOG}))

    def _is_selected(self, node: Node) -> bool:
        name = get_hostname(node)  # empty until a new node has registered
        return (
            bool(name)
            and has_engine(node.description)
            and self._query.event_filter.includes_containers_of(node.id, name)
        )

    async def _check_leader(self) -> None:
        """Raise if the leader is unreachable, so that a stale stream does not merely look idle."""
        while True:
            await self._env.clock.sleep(KEEPALIVE_S)
            await self._env.read_barrier()

    def _encode_gaps_of_removed_nodes(self) -> bytes:
        message = "the node's last container events are lost: it was removed"
        gaps = [
            Update(build_gap("lost", message, removal.time_ns, removal.object))
            for removal in list_node_removals(self._env.store, self._query.start.log)
            if self._is_selected(removal.object)
        ]
        return _ENCODER.encode_lines(apply_updates(self._tracker, [gaps]))

    def _encode_bookmark(self, action: str) -> bytes:
        now_ns, cursor = self._env.clock.now_ns(), self._tracker.format()
        bookmark = ClusterEvent(Type=BOOKMARK, Action=action, TimeNano=now_ns, Cursor=cursor)
        return _ENCODER.encode_lines([bookmark])


def _raise_failure(*tasks: asyncio.Task[None]) -> None:
    for task in tasks:
        if task.done():
            task.result()
