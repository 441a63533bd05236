"""Find the nodes whose sessions have expired, and mark them as down."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

import structlog

from manager.core.dispatcher.node_status import (
    is_live,
    is_paused,
    mark_down,
    mark_lost,
    mark_unknown,
)
from manager.core.dispatcher.sessions import SessionTable
from manager.core.objects.node import Node
from manager.core.store.transaction import Transaction
from manager.overload.core.evictions import EvictionQueue
from manager.overload.core.lag import LagMeter
from manager.overload.core.node_clock import NodeClock
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

log = structlog.get_logger(__name__)

# A node is marked down this long after its connection breaks. A restarting agent reconnects sooner.
DISCONNECT_GRACE_S = 3.5
_CHECK_INTERVAL_S = 0.5
_MIN_SLEEP_S = 0.01
_MAX_CONCURRENT_PROBES = 100
_NODES_PER_CHANGE = 50


class FailureDetector:
    """Holds the table of one term's sessions, and enforces its deadlines."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        meter: LagMeter,
        unreachable_managers: Callable[[], Collection[str]],
        is_host_up: Callable[[str], Awaitable[bool]],
        on_expired: Callable[[str], None],
    ) -> None:
        self.table = SessionTable(0.0, DISCONNECT_GRACE_S)
        self._store = store
        self._clock = clock
        self._meter = meter
        self._unreachable_managers = unreachable_managers
        self._is_host_up = is_host_up
        self._on_expired = on_expired
        self._node_clock = NodeClock()
        self._evictions = EvictionQueue()
        # The (node id, session id) of each broken connection whose host has yet to be probed.
        self._disconnected: list[tuple[str, str]] = []
        self._probe_slots = asyncio.Semaphore(_MAX_CONCURRENT_PROBES)

    def now_s(self) -> float:
        """Return the time of the table's deadlines, which leaves out this manager's delays."""
        return self._node_clock.read_s(self._clock.now_s())

    def register(self, node_id: str, session_id: str) -> None:
        """Start the deadline of a new session. A lost node keeps its tasks."""
        self._evictions.discard(node_id)
        self.table.register(node_id, session_id, self.now_s())

    def forget(self, node_id: str) -> None:
        """Forget a node that was removed."""
        self._evictions.discard(node_id)
        self.table.remove(node_id)

    def mark_disconnected(self, node_id: str, session_id: str) -> None:
        """Start the grace period of a broken connection, and probe the node's host soon."""
        self._disconnected.append((node_id, session_id))
        self.table.mark_disconnected(node_id, session_id, self.now_s())

    async def mark_live_nodes_unknown(self) -> None:
        """Mark live nodes as unknown, and give each a deadline to register with this leader."""
        now_s = self.now_s()
        live_nodes = [node for node in self._store.view().nodes if is_live(node)]
        for node in live_nodes:
            self.table.wait_for(node.id, now_s, is_paused=is_paused(node))
        await self._update_absent_nodes([node.id for node in live_nodes], mark_unknown)

    async def expire_sessions(self, group: asyncio.TaskGroup) -> None:
        """Mark nodes as down when their sessions expire."""
        while True:
            disconnected, self._disconnected = self._disconnected, []
            for node_id, session_id in disconnected:
                if self.table.is_current(node_id, session_id):
                    group.create_task(self._probe_host(node_id, session_id))
            now_s = self.now_s()
            self.table.suspect(self._unreachable_managers(), now_s)
            expired = self.table.expire(
                now_s, is_behind=self._meter.is_behind, is_congested=self._meter.is_congested
            )
            await self._evict(expired)
            await self._sleep()

    async def _probe_host(self, node_id: str, session_id: str) -> None:
        """Extend a node's grace period if its host is up: its containers are still running."""
        node = self._store.view().nodes.get(node_id)
        async with self._probe_slots:
            is_up = node is not None and await self._is_host_up(node.status.Addr)
        if is_up:
            log.info("session.machine_answers", node_id=node_id)
            self.table.mark_host_alive(node_id, session_id)

    async def _evict(self, expired: Sequence[str]) -> None:
        """Mark lost nodes as down, as fast as the rate limit allows; the others wait as unknown."""
        for node_id in expired:
            self._on_expired(node_id)
            self._evictions.add(node_id)
        due = self._evictions.pop_due(len(self._store.view().nodes), self.now_s())
        for node_id in due:
            log.warning("node.down", node_id=node_id)
        await self._update_absent_nodes(due, mark_down)
        if waiting := [node_id for node_id in expired if node_id in self._evictions]:
            log.warning("nodes.lost", waiting=len(waiting))
            await self._update_absent_nodes(waiting, mark_lost)

    async def _sleep(self) -> None:
        """Sleep until the next check. Only this time counts against the nodes."""
        now_s, due_s = self.now_s(), self.table.next_expiry_s()
        # A deadline in the past is that of an excused node.
        until_due_s = math.inf if due_s is None or due_s < now_s else due_s - now_s
        sleep_s = min(max(until_due_s, _MIN_SLEEP_S), _CHECK_INTERVAL_S)
        self._node_clock.run_for(sleep_s, self._clock.now_s())
        await self._clock.sleep(sleep_s)

    async def _update_absent_nodes(
        self, node_ids: Sequence[str], update: Callable[[Node], Node]
    ) -> None:
        """Update nodes, except for nodes that have a session when the transaction runs."""

        def update_if_absent(node: Node) -> Node:
            return node if self.table.has(node.id) else update(node)

        if node_ids:
            await self._store.batch(
                partial(change_nodes, node_ids[start : start + _NODES_PER_CHANGE], update_if_absent)
                for start in range(0, len(node_ids), _NODES_PER_CHANGE)
            )


def change_nodes(node_ids: Sequence[str], update: Callable[[Node], Node], tx: Transaction) -> None:
    """Apply `update` to each of the nodes that still exists."""
    for node_id in node_ids:
        node = tx.nodes.get(node_id)
        if node is not None and (updated := update(node)) is not node:
            tx.nodes.update(updated)
