"""The reports of the nodes' gateways, and the judges that read them, in the leader's memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from api.types.gateway import GatewayReport, SideCount
from manager.core.objects.rollout import Rollout
from manager.core.rollout.machine import Verdict, has_step_elapsed
from manager.core.store.query import View
from manager.gateway.core.judge import RequestJudge
from manager.gateway.core.labels import PORT, http_settings


class GatewayReports:
    """Reports by node, and judges by service and new revision, for one term of leadership.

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
        """Return the counts since the last call, by service, with their node and instance."""
        unread, self._unread = self._unread, {}
        services = defaultdict(list)
        for node_id, report in unread.items():
            counts = defaultdict(list)
            for entry in report.counts:
                counts[entry.service_id].append(entry)
            for service_id, entries in counts.items():
                services[service_id].append((node_id, report.instance, entries))
        return services

    def judge_of(self, view: View, rollout: Rollout) -> RequestJudge | None:
        """Return the judge of a rollout in progress; None if its service has no HTTP port."""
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
        """Return whether the requests let a rollout's step end."""
        judge = self.judge_of(view, rollout)
        if judge is None:
            return Verdict()
        return judge.end_step() if has_step_elapsed(rollout, now_ns) else Verdict(is_pending=True)
