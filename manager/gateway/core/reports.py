"""The leader's in-memory state for canary analysis: the gateways' reports and the judges.

A judge (`RequestJudge`) evaluates the request counts of one rollout.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from api.types.gateway import GatewayReport, SideCount
from manager.core.objects.rollout import Rollout
from manager.core.rollout.machine import Verdict, has_step_elapsed
from manager.core.store.query import View
from manager.gateway.core.analyzer import RequestJudge
from manager.gateway.core.labels import PORT, http_settings


class GatewayReports:
    """Holds reports by node, and judges by service and canary revision, for one leader term.

    on_report: called after each report that has counts.
    """

    def __init__(self) -> None:
        self.latest: dict[str, GatewayReport] = {}
        self.judges: dict[tuple[str, int], RequestJudge] = {}
        self.on_report: Callable[[], None] = lambda: None
        self._unread: dict[str, GatewayReport] = {}

    def add(self, node_id: str, report: GatewayReport) -> None:
        """Record a node's report."""
        self.latest[node_id] = report
        if report.counts:
            self._unread[node_id] = report
            self.on_report()

    def take_unread(self) -> dict[str, list[tuple[str, str, list[SideCount]]]]:
        """Return the new reports as (node id, instance, counts) by service, and mark them read."""
        unread, self._unread = self._unread, {}
        services = defaultdict(list)
        for node_id, report in unread.items():
            counts = defaultdict(list)
            for entry in report.counts:
                counts[entry.service_id].append(entry)
            for service_id, entries in counts.items():
                services[service_id].append((node_id, report.instance, entries))
        return services

    def get_judge(self, view: View, rollout: Rollout) -> RequestJudge | None:
        """Get or create the judge of an active rollout; None if its service has no HTTP port."""
        service = view.services.get(rollout.id)
        if service is None or rollout.is_over or PORT not in service.spec.Labels:
            return None
        key, labels = (rollout.id, rollout.canary), service.spec.Labels
        if key not in self.judges:
            if http_settings(labels) is None:
                return None
            self.judges[key] = RequestJudge(rollout, labels)
        self.judges[key].sync(rollout, labels)
        return self.judges[key]

    def judge_step(self, view: View, rollout: Rollout, now_ns: int) -> Verdict:
        """Return the verdict of the request checks on whether a rollout's step may end."""
        judge = self.get_judge(view, rollout)
        if judge is None:
            return Verdict()
        return judge.end_step() if has_step_elapsed(rollout, now_ns) else Verdict(is_pending=True)
