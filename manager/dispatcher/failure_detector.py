"""Detect *absent* nodes, whose connection broke or session expired, and update their status."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial

import structlog
from msgspec.structs import replace

from manager.dispatcher.absent_nodes import AbsentNodes
from manager.dispatcher.core.sessions import SessionTable
from manager.health.core.reports import HealthReports
from manager.overload.core.evictions import EvictionQueue
from manager.overload.core.lag import LagMeter, NodeClock
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import (
    is_disconnected,
    is_down_but_serving,
    is_live,
    is_paused,
    mark_disconnected,
    mark_down,
    mark_lost,
    mark_silent,
    mark_unknown,
    mark_unreachable,
    may_get_traffic,
)
from manager.state.replicated_store import ReplicatedStore
from skep.api.behavior_changes.v0_5 import PLANNED_RESTARTS, STAND_INS
from skep.api.types.nodes import NodeState
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

# Time allowed for an agent to reconnect after it closes its session, e.g. to use a new certificate.
_REREGISTRATION_S = 0.4
_CHECK_INTERVAL_S = 0.5
_SILENCE_CHECK_INTERVAL_S = 0.1  # while stand-ins may wait for the next probe or report
_MIN_SLEEP_S = 0.01
_NODES_PER_CHANGE = 50


class FailureDetector:
    """Holds the session table of one leadership term, and enforces its deadlines."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        meter: LagMeter,
        reports: HealthReports,
        unreachable_managers: Callable[[], Collection[str]],
        is_host_up: Callable[[str], Awaitable[bool | None]],
        on_expired: Callable[[str], None],
    ) -> None:
        self.table = SessionTable(0.0, 0.0)
        self._store = store
        self._clock = clock
        self._meter = meter
        self._reports = reports
        self._unreachable_managers = unreachable_managers
        self._on_expired = on_expired
        self._node_clock = NodeClock()
        self._evictions = EvictionQueue()
        self._absent = AbsentNodes(
            store, meter, reports, is_host_up, self.now_s, self.table.mark_host_alive
        )
        self.probe_holder = self._absent.probe_holder
        # The nodes whose sessions have expired, but whose tasks may still get traffic.
        self._expired_ids: set[str] = set()

    def now_s(self) -> float:
        """Return the current time for session deadlines, which excludes this manager's stalls."""
        return self._node_clock.read_s(self._clock.now_s())

    async def is_still_running(self, node: Node) -> bool:
        """Return whether a down node's machine is known to run."""
        return await self._absent.is_still_running(node)

    def register(self, node_id: str, session_id: str) -> None:
        """Start tracking a new session, and cancel any pending eviction of its node."""
        self._discard_absence(node_id)
        self.table.register(node_id, session_id, self.now_s())

    def forget(self, node_id: str) -> None:
        """Forget a node that was removed."""
        self._discard_absence(node_id)
        self.table.remove(node_id)

    def _discard_absence(self, node_id: str) -> None:
        self._evictions.discard(node_id)
        self._expired_ids.discard(node_id)
        self._absent.forget(node_id)

    def mark_disconnected(self, node_id: str, session_id: str) -> None:
        """Record that a session's connection broke, which starts the node's grace period."""
        self.table.mark_disconnected(node_id, session_id, self.now_s())

    async def mark_live_nodes_unknown(self) -> None:
        """Mark live nodes as unknown, and give each a deadline to register with this leader."""
        now_s = self.now_s()
        self._expired_ids = {n.id for n in self._store.view().nodes if is_down_but_serving(n)}
        live_nodes = [node for node in self._store.view().nodes if is_live(node)]
        for node in live_nodes:
            self.table.wait_for(node.id, now_s, is_paused=is_paused(node))
        await self._update_absent_nodes([node.id for node in live_nodes], mark_unknown)

    async def expire_sessions(self, group: asyncio.TaskGroup) -> None:
        """Mark nodes as disconnected, unreachable or down when their deadlines pass."""
        while True:
            now_s = self.now_s()
            self.table.suspect(self._unreachable_managers(), now_s)
            expired = self.table.expire(
                now_s,
                is_behind=self._meter.is_behind,
                is_congested=self._meter.is_congested,
                may_serve=self._may_restart_slowly,
            )
            await self._evict(expired)
            self._absent.start_probes(self._list_nodes_to_probe(), group)
            await self._mark_absent_nodes()
            await self._mark_silent_nodes()
            await self._sleep()

    def _may_restart_slowly(self, node_id: str) -> bool:
        """Return whether a node that has announced its restart outlasts the heartbeat timeout."""
        if is_change_disabled(self._store.view(), PLANNED_RESTARTS):
            return False
        return self._absent.may_serve(node_id, self.table.grace_period_s)

    def _list_nodes_to_probe(self) -> dict[str, float]:
        """Map each unresponsive node whose tasks still get traffic to the time it became absent."""
        now_s, nodes = self.now_s(), self._store.view().nodes
        self._expired_ids = {id_ for id_ in self._expired_ids if may_get_traffic(nodes.get(id_))}
        unresponsive = dict.fromkeys([*self.table.list_overdue(now_s), *self._expired_ids], now_s)
        unresponsive.update(self.table.absent_since)
        return {
            id_: since_s for id_, since_s in unresponsive.items() if may_get_traffic(nodes.get(id_))
        }

    async def _mark_absent_nodes(self) -> None:
        """Mark nodes that have lost their connection as disconnected or unreachable."""
        absent_since, nodes = self.table.absent_since, self._store.view().nodes
        is_mass_failure = self.table.is_mass_failure(absent_since)
        if is_mass_failure and (self._meter.is_behind or self._meter.is_congested):
            return  # this manager's overload is the likely cause, and writes would add to it
        cutoff_s = self.now_s() - _REREGISTRATION_S
        disconnected = [
            node.id
            for node in filter(None, map(nodes.get, absent_since))
            if absent_since[node.id] <= cutoff_s and mark_disconnected(node) is not node
        ]
        for node_id in disconnected:
            log.info("node.disconnected", node_id=node_id)
        await self._update_absent_nodes(disconnected, mark_disconnected)
        unreachable = [
            node_id
            for node_id in self._absent.list_unreachable()
            if (node_id in absent_since and not is_mass_failure)
            or (node_id in self._expired_ids and node_id not in self._evictions)
        ]
        for node_id in unreachable:
            log.warning("node.unreachable", node_id=node_id)
        await self._update_absent_nodes(unreachable, mark_unreachable)

    def _list_silence_candidates(self) -> list[Node]:
        """Return the absent nodes that count as silent once the probes and their peers agree."""
        node_ids = self.table.list_sudden_losses(self.now_s())
        if not node_ids or self._meter.is_behind:
            return []
        view = self._store.view()
        if view.schema < FIELDS[Node]["is_silent"] or is_change_disabled(view, STAND_INS):
            return []
        return [node for node in filter(None, map(view.nodes.get, node_ids)) if not node.is_silent]

    async def _mark_silent_nodes(self) -> None:
        candidates = filter(is_disconnected, self._list_silence_candidates())
        silent_ids = [node.id for node in candidates if self._absent.is_silent(node.id)]
        for node_id in silent_ids:
            log.warning("node.silent", node_id=node_id)
        await self._update_absent_nodes(silent_ids, mark_silent)

    async def _evict(self, expired: Sequence[str]) -> None:
        """Mark expired nodes as down, or as unknown while the rate limit delays their eviction."""
        for node_id in expired:
            self._on_expired(node_id)
            self._evictions.add(node_id)
            self._expired_ids.add(node_id)
        view = self._store.view()
        due = self._evictions.pop_due(len(view.nodes), self.now_s())
        schema_has_is_serving = view.schema >= FIELDS[Node]["is_serving"]
        serving_ids = {
            id_ for id_ in due if schema_has_is_serving and self._absent.is_reachable(id_)
        }
        for node_id in due:
            log.warning("node.down", node_id=node_id, is_serving=node_id in serving_ids)
        await self._update_absent_nodes(
            due, lambda node: mark_down(node, is_serving=node.id in serving_ids)
        )
        if waiting := [node_id for node_id in expired if node_id in self._evictions]:
            log.warning("nodes.lost", waiting=len(waiting))
            await self._update_absent_nodes(waiting, mark_lost)

    async def _sleep(self) -> None:
        """Sleep until the next check. The clock for session deadlines runs only during sleeps."""
        now_s, due_s = self.now_s(), self.table.next_expiry_s()
        # Ignore a deadline in the past: that node's expiry was deferred.
        until_due_s = math.inf if due_s is None or due_s < now_s else due_s - now_s
        is_urgent = self._reports.silent and self._list_silence_candidates()
        interval_s = _SILENCE_CHECK_INTERVAL_S if is_urgent else _CHECK_INTERVAL_S
        sleep_s = min(max(until_due_s, _MIN_SLEEP_S), interval_s)
        self._node_clock.run_for(sleep_s, self._clock.now_s())
        await self._clock.sleep(sleep_s)

    async def _update_absent_nodes(
        self, node_ids: Sequence[str], update: Callable[[Node], Node]
    ) -> None:
        """Update nodes, except for nodes that are connected when the transaction runs."""

        def update_if_absent(node: Node) -> Node:
            is_connected = self.table.has(node.id) and node.id not in self.table.absent_since
            return node if is_connected else update(node)

        if node_ids:
            await self._store.batch(
                partial(change_nodes, node_ids[start : start + _NODES_PER_CHANGE], update_if_absent)
                for start in range(0, len(node_ids), _NODES_PER_CHANGE)
            )


def change_nodes(node_ids: Sequence[str], update: Callable[[Node], Node], tx: Transaction) -> None:
    """Apply `update` to each of the nodes that still exists, and record when it goes offline."""
    records_time = tx.schema >= FIELDS[Node]["offline_since_ns"]
    for node_id in node_ids:
        node = tx.nodes.get(node_id)
        if node is not None and (updated := update(node)) is not node:
            if updated.status.State == NodeState.READY:
                updated = replace(updated, offline_since_ns=0)
            elif node.status.State == NodeState.READY and records_time:
                updated = replace(updated, offline_since_ns=tx.now_ns)
            tx.nodes.update(updated)
