"""The leader's in-memory state for canary analysis.

It holds the latest report from each node's HTTP gateway, and one `RequestAnalyzer` per rollout.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import NamedTuple

from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.core.machine import Verdict, has_step_elapsed
from manager.state.core.query import View
from manager.state.objects.rollout import Rollout
from manager.state.queries.stacks import keeps_old_behavior
from skep.api.behavior_changes.v0_4 import STATUS_COMPARISONS
from skep.api.behavior_changes.v0_5 import UNDECIDED_CHECKS
from skep.api.behavior_changes.v0_6 import NEW_STICKY_USERS
from skep.api.labels.http import http_settings
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.rollout_requests import ERRORS, LATENCY, ROLLOUT_COMPARE
from skep.api.types.networking.gateway import GatewayReport, SideRequestCount


class NodeCounts(NamedTuple):
    """One node's cumulative request counts for a service.

    instance: identifies one run of the node's proxy, whose counters start at zero.
    """

    node_id: str
    instance: str
    counts: list[SideRequestCount]


class GatewayReports:
    """The gateway reports and rollout analyzers of the current leader term.

    latest: the most recent report, by node id.
    analyzers: the analyzer of each rollout, by (service id, canary revision).
    on_report: called after each report that contains request counts.
    on_requests: called with the node id and the report, if it has request totals for autoscaling.
    """

    def __init__(self) -> None:
        self.latest: dict[str, GatewayReport] = {}
        self.analyzers: dict[tuple[str, int], RequestAnalyzer] = {}
        self.on_report: Callable[[], None] = lambda: None
        self.on_requests: Callable[[str, GatewayReport], None] = lambda _node_id, _report: None
        self._unread: dict[str, GatewayReport] = {}

    def add(self, node_id: str, report: GatewayReport) -> None:
        """Record a node's report."""
        self.latest[node_id] = report
        if report.requests:
            self.on_requests(node_id, report)
        if report.counts:
            self._unread[node_id] = report
            self.on_report()

    def take_unread(self) -> dict[str, list[NodeCounts]]:
        """Return the counts in the unread reports by service id, and mark the reports as read."""
        unread, self._unread = self._unread, {}
        by_service = defaultdict(list)
        for node_id, report in unread.items():
            node_counts = defaultdict(list)
            for entry in report.counts:
                node_counts[entry.service_id].append(entry)
            for service_id, entries in node_counts.items():
                by_service[service_id].append(NodeCounts(node_id, report.instance, entries))
        return by_service

    def ensure_analyzer(self, view: View, rollout: Rollout) -> RequestAnalyzer | None:
        """Return the analyzer of an active rollout, after creating or updating it.

        Returns None if the rollout has ended, or if its service has no valid HTTP port label.
        """
        service = view.services.get(rollout.id)
        if (
            service is None
            or rollout.is_finished
            or not HTTP_TARGET_PORT.is_set(service.spec.Labels)
        ):
            return None
        key, labels = (rollout.id, rollout.canary), service.spec.Labels
        has_old_default = keeps_old_behavior(view, service.spec, STATUS_COMPARISONS)
        if has_old_default and not ROLLOUT_COMPARE.is_set(labels):
            labels = {**labels, ROLLOUT_COMPARE.name: f"{ERRORS},{LATENCY}"}
        if key not in self.analyzers:
            if http_settings(labels) is None:
                return None
            self.analyzers[key] = RequestAnalyzer(rollout, labels)
        analyzer = self.analyzers[key]
        analyzer.may_be_undecided = not keeps_old_behavior(view, service.spec, UNDECIDED_CHECKS)
        analyzer.compares_new_users = not keeps_old_behavior(view, service.spec, NEW_STICKY_USERS)
        analyzer.sync(rollout, labels)
        return analyzer

    def evaluate_step(self, view: View, rollout: Rollout, now_ns: int) -> Verdict:
        """Decide from the request metrics whether the rollout's current step has passed."""
        analyzer = self.ensure_analyzer(view, rollout)
        if analyzer is None:
            return Verdict()
        if not has_step_elapsed(rollout, now_ns):
            return Verdict(is_pending=True)
        return analyzer.end_step()
