"""The leader's in-memory record of the nodes' health reports and link MTUs.

All nodes adopt the smallest MTU that any node reports.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from msgspec.structs import replace

from manager.health.core.evidence import Evidence
from skep.api.types.monitoring.node_health import (
    MIN_LINK_MTU,
    BrokenPath,
    HealthReport,
    sanitize_report,
)


class LinkMtus:
    """The link MTUs that connected nodes report when their links have a reduced MTU."""

    def __init__(self) -> None:
        self._by_node: dict[str, int] = {}
        self._counts: Counter[int] = Counter()

    @property
    def smallest(self) -> int:
        """The smallest reported MTU; 0 if there is none."""
        return min(self._counts, default=0)

    def put(self, node_id: str, link_mtu: int) -> bool:
        """Set a node's MTU, or remove it if `link_mtu` is 0; return whether `smallest` changed."""
        if link_mtu == self._by_node.get(node_id, 0):
            return False
        before = self.smallest
        if previous := self._by_node.pop(node_id, 0):
            self._counts -= Counter([previous])
        if link_mtu > 0:
            self._by_node[node_id] = min(max(link_mtu, MIN_LINK_MTU), 0xFFFF)
            self._counts[self._by_node[node_id]] += 1
        return self.smallest != before


class HealthReports:
    """The latest health report of each connected node that reports a fault.

    latest:     the reports by node id. Healthy nodes and release 0.3.0 nodes have no entry.
    evidence:   by node id, when the report was last confirmed in the node's current session.
    lags:       by node id and task id, the lag of each standby in the last heartbeat, in bytes.
    silent:     by node id, the peers that it does not reach now. This is no finding yet.
    listeners:  callbacks that receive a node's id after its report has changed.
    """

    def __init__(self) -> None:
        self.latest: dict[str, HealthReport] = {}
        self.evidence: dict[str, Evidence] = {}
        self.lags: dict[str, dict[str, int]] = {}
        self.silent: dict[str, tuple[str, ...]] = {}
        self.listeners: list[Callable[[str], None]] = []
        self._paths_to: dict[str, dict[str, BrokenPath]] = {}

    def put(self, node_id: str, report: HealthReport) -> None:
        """Replace a node's report."""
        self.silent.pop(node_id, None)
        if report == _HEALTHY and node_id not in self.latest:  # nodes repeat their reports
            return
        report = sanitize_report(report)
        if report.silent_node_ids:
            self.silent[node_id] = report.silent_node_ids
        paths = tuple(path for path in report.broken_paths if path.node_id != node_id)
        report = replace(report, broken_paths=paths, silent_node_ids=())
        previous = self.latest.get(node_id, _HEALTHY)
        if report == previous:
            return
        for peer_id in {path.node_id for path in previous.broken_paths}:
            del self._paths_to[peer_id][node_id]
            if not self._paths_to[peer_id]:
                del self._paths_to[peer_id]
        for path in paths:
            self._paths_to.setdefault(path.node_id, {}).setdefault(node_id, path)
        if report == _HEALTHY:
            del self.latest[node_id]
        else:
            self.latest[node_id] = report
        for listener in self.listeners:
            listener(node_id)

    def drop(self, node_id: str) -> None:
        """Forget the report of a node whose session has ended."""
        self.evidence.pop(node_id, None)
        self.silent.pop(node_id, None)
        self.lags.pop(node_id, None)
        if node_id in self.latest:
            self.put(node_id, _HEALTHY)

    def get_paths_to(self, node_id: str) -> Mapping[str, BrokenPath]:
        """Return the broken paths that lead to a node, by the id of the reporting node."""
        return self._paths_to.get(node_id, {})


_HEALTHY = HealthReport()
