"""Decide which nodes are partitioned from their peers, for scheduling and service updates."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from manager.allocator.core.network_keys import is_encrypted
from manager.health.core.graph import blame_nodes, build_links
from manager.scheduler.core.partitions import NO_PARTITIONED_NODES, PartitionedNodes
from manager.state.core.query import View
from manager.state.queries.compatibility import is_change_disabled
from skep.api.behavior_changes.v0_4 import PARTITIONED_NODES
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport
from skep.api.types.nodes import NodeState

CONFIRM_DELAY_S: Final = 3.0
CLEAR_DELAY_S: Final = 5.0
"""Delay before a partition is cleared, so that a node that reconnects can resend its report."""


def find_partitioned_nodes(view: View, reports: Mapping[str, HealthReport]) -> PartitionedNodes:
    """Return the ready nodes that are blamed for paths with total packet loss.

    Below the level 0.4.0 there are none, since a task with an overlay address may use no tunnel.
    """
    has_broken_paths = any(report.broken_paths for report in reports.values())
    if not has_broken_paths or is_change_disabled(view, PARTITIONED_NODES):
        return NO_PARTITIONED_NODES
    ready_ids = {node.id for node in view.nodes.scan() if node.status.State == NodeState.READY}
    reports = {node_id: reports[node_id] for node_id in reports.keys() & ready_ids}

    def is_closed(path: BrokenPath) -> bool:
        return path.node_id in ready_ids and path.fault.is_closed

    unencrypted_links = build_links(reports, lambda path: is_closed(path) and not path.is_encrypted)
    node_ids = frozenset(blame_nodes(view, unencrypted_links, len(ready_ids)))
    if not any(path.is_encrypted for report in reports.values() for path in report.broken_paths):
        return PartitionedNodes(node_ids=node_ids)
    links = build_links(reports, is_closed)
    return PartitionedNodes(
        node_ids=node_ids,
        encrypted_node_ids=frozenset(blame_nodes(view, links, len(ready_ids))),
        encrypted_network_ids=frozenset(n.id for n in view.networks.scan() if is_encrypted(n)),
    )


class PartitionTracker:
    """Tracks the set of partitioned nodes, both as last observed and with hysteresis.

    suspected:  the currently partitioned nodes. A service update does not complete on these nodes.
    confirmed:  the same set, debounced in both directions so that a brief fault does not affect
                placement. The scheduler avoids these nodes.
    """

    def __init__(self) -> None:
        self.suspected = self.confirmed = NO_PARTITIONED_NODES
        self._unencrypted, self._encrypted = _DebouncedSet(), _DebouncedSet()

    def update(self, current: PartitionedNodes, now_s: float) -> None:
        """Record the nodes that are currently partitioned."""
        self.suspected = current
        encrypted_ids = self._encrypted.update(current.encrypted_node_ids, now_s)
        network_ids = current.encrypted_network_ids or self.confirmed.encrypted_network_ids
        self.confirmed = replace(
            current,
            node_ids=self._unencrypted.update(current.node_ids, now_s),
            encrypted_node_ids=encrypted_ids,
            encrypted_network_ids=network_ids if encrypted_ids else frozenset(),
        )


class _DebouncedSet:
    """A set with hysteresis: ids enter after `CONFIRM_DELAY_S` and leave after `CLEAR_DELAY_S`."""

    def __init__(self) -> None:
        self._present_since_s: dict[str, float] = {}
        self._last_seen_s: dict[str, float] = {}

    def update(self, ids: frozenset[str], now_s: float) -> frozenset[str]:
        self._present_since_s = {id_: self._present_since_s.get(id_, now_s) for id_ in ids}
        for id_, since_s in self._present_since_s.items():
            if id_ in self._last_seen_s or now_s - since_s >= CONFIRM_DELAY_S:
                self._last_seen_s[id_] = now_s
        self._last_seen_s = {
            id_: seen_s
            for id_, seen_s in self._last_seen_s.items()
            if now_s - seen_s < CLEAR_DELAY_S
        }
        return frozenset(self._last_seen_s)
