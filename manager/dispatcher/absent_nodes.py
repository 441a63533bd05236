"""Probe absent nodes, and stop routing traffic to a node's tasks if it is unreachable.

A node is *absent* if it has no dispatcher session. Its host and its tasks may still be running.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from manager.dispatcher.core.reachability import (
    AbsenceEvidence,
    count_required_reports,
    has_nodes_without_probes,
    is_node_reachable,
)
from manager.dispatcher.core.registration import HolderState
from manager.health.core.reports import HealthReports
from manager.overload.core.lag import LagMeter
from manager.state.objects.node import Node
from manager.state.queries.node_status import has_session, is_live, may_get_traffic
from manager.state.queries.peer_address import get_peer_address
from manager.state.replicated_store import ReplicatedStore

_PROBE_INTERVAL_S: Final = 1.0
_MAX_CONCURRENT_PROBES: Final = 100
_VERSION_CHECK_INTERVAL_S: Final = 5.0  # rate-limits the scan for nodes too old to send probes


class AbsentNodes:
    """Probes the absent nodes whose tasks still receive traffic, and tracks the results.

    now_s:        returns the time of the `NodeClock`.
    on_host_up:   called with the id of each node whose host answers a probe.
    """

    def __init__(
        self,
        store: ReplicatedStore,
        meter: LagMeter,
        reports: HealthReports,
        is_host_up: Callable[[str], Awaitable[bool | None]],
        now_s: Callable[[], float],
        on_host_up: Callable[[str], None],
    ) -> None:
        self._store = store
        self._meter = meter
        self._reports = reports
        self._is_host_up = is_host_up
        self._now_s = now_s
        self._on_host_up = on_host_up
        self._absences: dict[str, AbsenceEvidence] = {}
        self._last_probe_s: dict[str, float] = {}
        self._probing_ids: set[str] = set()
        self._has_nodes_without_probes = False
        self._next_version_check_s = -math.inf

    def start_probes(self, absent_since_s: Mapping[str, float], group: asyncio.TaskGroup) -> None:
        """Start the probes that are due for the absent nodes, and forget all other nodes."""
        for node_id in self._absences.keys() - absent_since_s.keys():
            self.forget(node_id)
        now_s = self._now_s()
        if absent_since_s and now_s >= self._next_version_check_s:
            self._next_version_check_s = now_s + _VERSION_CHECK_INTERVAL_S
            self._has_nodes_without_probes = has_nodes_without_probes(self._store.view())
        for node_id, since_s in absent_since_s.items():
            self._absences.setdefault(node_id, AbsenceEvidence(since_s))
            self._last_probe_s.setdefault(node_id, now_s - _PROBE_INTERVAL_S)
        due_ids = [
            node_id
            for node_id, probed_s in self._last_probe_s.items()
            if probed_s <= now_s - _PROBE_INTERVAL_S and node_id not in self._probing_ids
        ]
        due_ids.sort(key=self._last_probe_s.__getitem__)
        for node_id in due_ids[: _MAX_CONCURRENT_PROBES - len(self._probing_ids)]:
            self._probing_ids.add(node_id)
            self._last_probe_s[node_id] = now_s
            group.create_task(self._probe(node_id, self._absences[node_id]))

    def forget(self, node_id: str) -> None:
        """Discard a node's probe results."""
        self._absences.pop(node_id, None)
        self._last_probe_s.pop(node_id, None)

    def is_reachable(self, node_id: str) -> bool:
        """Return whether the last probe found a node's tasks reachable."""
        absence = self._absences.get(node_id)
        return absence is not None and bool(absence.is_reachable)

    def may_serve(self, node_id: str, grace_period_s: float) -> bool:
        """Return whether a node is probed, and has not been unreachable for `grace_period_s`."""
        absence = self._absences.get(node_id)
        return absence is not None and absence.may_serve(self._now_s(), grace_period_s)

    def is_silent(self, node_id: str) -> bool:
        """Return whether a node's host does not answer, and enough connected nodes agree."""
        absence, view = self._absences.get(node_id), self._store.view()
        if absence is None or not absence.is_host_silent:
            return False
        reporter_ids = (id_ for id_, silent in self._reports.silent.items() if node_id in silent)
        count = sum(map(has_session, filter(None, map(view.nodes.get, reporter_ids))))
        return count > 0 and count >= count_required_reports(view, node_id)

    def list_unreachable(self) -> list[str]:
        """Return the nodes that have been unreachable long enough to stop receiving traffic."""
        now_s = self._now_s()
        return [
            node_id
            for node_id, absence in self._absences.items()
            if absence.is_withdrawal_due(now_s, has_older_nodes=self._has_nodes_without_probes)
        ]

    async def is_still_running(self, node: Node) -> bool:
        """Return whether a down node's host may answer now, or its peers prove that it runs."""
        if await self._probe_host(node) is not False:
            return True
        absence = self._absences.get(node.id)
        return absence is not None and absence.is_confirmed_by_peers(self._now_s())

    async def probe_holder(self, node: Node, had_session: bool) -> HolderState:
        """Return whether the machine of a node without a session still runs.

        had_session:  in this term. Otherwise another machine may have its address by now.
        """
        if not may_get_traffic(node):
            return HolderState.GONE
        if not had_session:
            may_be_up = is_live(node) and await self._probe_host(node) is not False
            return HolderState.HOST_MAY_BE_UP if may_be_up else HolderState.GONE
        absence = self._absences.get(node.id)
        if (absence and absence.has_host_failed) or await self._probe_host(node) is False:
            return HolderState.GONE
        has_stayed_up = absence and absence.is_reachable and not absence.has_host_failed
        return HolderState.HOST_STAYED_UP if has_stayed_up else HolderState.HOST_MAY_BE_UP

    async def _probe_host(self, node: Node) -> bool | None:
        # Inside WireGuard, the probe passes routers and firewalls, and cannot reach another machine
        # that has the node's private address.
        address = get_peer_address(self._store.view(), node)
        return bool(address) and await self._is_host_up(address)

    async def _probe(self, node_id: str, absence: AbsenceEvidence) -> None:
        node = self._store.view().nodes.get(node_id)
        try:
            is_host_up = node is not None and await self._probe_host(node)
        finally:
            self._probing_ids.discard(node_id)
        if is_host_up is None:
            return
        absence.has_host_failed |= not is_host_up
        # Ignore a failed probe while this manager is lagging: it may have missed the reply.
        if self._absences.get(node_id) is not absence or (self._meter.is_behind and not is_host_up):
            return
        if is_host_up:
            self._on_host_up(node_id)
        is_reachable = is_node_reachable(
            self._store.view(),
            node_id,
            self._reports.get_paths_to(node_id),
            is_host_up=is_host_up,
            has_older_nodes=self._has_nodes_without_probes,
        )
        absence.record(self._now_s(), is_host_up=is_host_up, is_reachable=is_reachable)
