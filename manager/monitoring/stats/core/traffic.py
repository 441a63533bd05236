"""Add the requests of the last minute to the statistics of HTTP services and their tasks."""

from __future__ import annotations

from collections import Counter

from msgspec.structs import replace

from manager.monitoring.stats.core.render import StatsView
from manager.reporting.stats_store import ReportProblem
from manager.reporting.traffic_store import STEP_S
from manager.rollouts.analysis.core.histogram import quantile_ms
from manager.state.core.query import View
from manager.state.queries.releases import find_release
from skep.api.labels.http import http_settings
from skep.api.types.monitoring.cluster_stats import ServiceStats, StatsT, TaskStats
from skep.api.types.monitoring.traffic import RevisionTraffic, TrafficStats
from skep.api.types.networking.gateway import RequestCount, StatusClass

_WINDOW_S = 60
_PROBLEMS = {
    ReportProblem.UNSUPPORTED: "without the requests of {} older than 0.4.0",
    ReportProblem.MALFORMED: "without the requests of {} whose last report was malformed",
}
_CLIENT_ERRORS = (StatusClass.DENIED, StatusClass.NOT_FOUND, StatusClass.CLIENT_ERROR)


class RecentTraffic:
    """The traffic since the start of the task step that began a minute ago."""

    def __init__(self, view: StatsView) -> None:
        self._cluster = view.cluster
        self._traffic = view.stats.traffic
        self._since_s = (view.now_s - _WINDOW_S) // STEP_S * STEP_S
        # The first reports to a new leader reach back a heartbeat period or more.
        term_s = max(view.now_s - view.stats.started_s, view.stats.report_delay_s)
        self._window_s = min(view.now_s - self._since_s, term_s)
        self._reason = _explain_incomplete(view)

    def add_to(self, item: StatsT) -> StatsT:
        """Return a service or task with its traffic, if it has an HTTP port."""
        traffic, since_s = self._traffic, self._since_s
        if isinstance(item, TaskStats) and has_http_port(self._cluster, item.ServiceID):
            return replace(item, Traffic=self._render(traffic.sum_task(item.ID, since_s)))
        if isinstance(item, ServiceStats) and has_http_port(self._cluster, item.ID):
            service = self._cluster.services.require(item.ID)
            return replace(
                item,
                Traffic=self._render(traffic.sum_service(item.ID, since_s)),
                TrafficReason=self._reason,
                TrafficByRevision=[
                    RevisionTraffic(
                        Revision=number,
                        Traffic=self._render(count),
                        Release=find_release(self._cluster, service, number),
                    )
                    for number, count in traffic.sum_revisions(item.ID, since_s).items()
                ],
            )
        return item

    def _render(self, count: RequestCount) -> TrafficStats:
        classes = count_by_class(count)
        return TrafficStats(
            WindowSeconds=round(self._window_s, 1),
            Requests=count.requests,
            RequestsPerSecond=round(count.requests / self._window_s, 3),
            Errors=count.errors,
            Status2xx=classes["2xx"],
            Status3xx=classes["3xx"],
            Status4xx=classes["4xx"],
            Status5xx=classes["5xx"],
            Abandoned=count.abandoned,
            LatencyP50Ms=quantile_ms(count, 0.5),
            LatencyP95Ms=quantile_ms(count, 0.95),
            LatencyP99Ms=quantile_ms(count, 0.99),
        )


def has_http_port(cluster: View, service_id: str) -> bool:
    """Return whether the gateways serve a service."""
    service = cluster.services.get(service_id)
    return service is not None and http_settings(service.spec.Labels) is not None


def count_by_class(count: RequestCount) -> dict[str, int]:
    """Return the number of requests for each first digit of the status."""
    return {
        "2xx": count.count_status(StatusClass.SUCCESS),
        "3xx": count.count_status(StatusClass.REDIRECT),
        "4xx": sum(map(count.count_status, _CLIENT_ERRORS)),
        "5xx": count.count_status(StatusClass.SERVER_ERROR),
    }


def _explain_incomplete(view: StatsView) -> str:
    """Return why requests are missing. It names no node, since the user may see none."""
    stats = view.stats
    not_before_s = view.now_s - stats.max_age_s
    nodes = Counter(
        problem for problem, time_s in stats.traffic_problems.values() if time_s >= not_before_s
    )
    reasons = [
        text.format("1 node" if nodes[problem] == 1 else f"{nodes[problem]} nodes")
        for problem, text in _PROBLEMS.items()
        if nodes[problem]
    ]
    return "; ".join(reasons) or ("" if stats.traffic.has_reports else "no report yet")
