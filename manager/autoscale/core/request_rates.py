"""Read a service's request rate from the cumulative counters that the nodes' gateways report."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Mapping
from typing import Final, NamedTuple

from manager.autoscale.core.reading import Reading
from manager.state.core.query import View
from manager.state.queries.node_status import is_live
from skep.api.types.cluster.autoscale import Metric
from skep.api.types.networking.gateway import GatewayReport, ServiceRequests

WINDOW_S: Final = 5.0
# The window ends a little earlier than now, since gateways report only twice a second.
_LAG_S: Final = 0.75
# Minimum load while requests are open, as a fraction of the target: it keeps one task running.
_OPEN_REQUEST_LOAD: Final = 0.001


class GatewayNodes(NamedTuple):
    """The ids of nodes with a working gateway, and the names of nodes without one."""

    working: frozenset[str]
    missing: tuple[str, ...] = ()


class _NodeTotal(NamedTuple):
    instance: str
    requests: ServiceRequests
    time_s: float


class _Increase(NamedTuple):
    start_s: float
    end_s: float
    requests: int


def find_gateways(view: View, reports: Mapping[str, GatewayReport]) -> GatewayNodes:
    """Return the gateways that should count requests. `reports` has each node's latest report."""
    working, missing = set(), []
    for node in view.nodes:
        if node.gateway_networks and is_live(node):
            if node.id in reports and reports[node.id].instance:
                working.add(node.id)
            else:
                missing.append(node.display_name)
    return GatewayNodes(frozenset(working), tuple(missing))


class RequestMeter:
    """Measures the requests that arrive for one service, whether or not a task answers them."""

    def __init__(self, now_s: float) -> None:
        self._started_s = now_s
        self._totals: dict[str, _NodeTotal] = {}
        self._increases: deque[_Increase] = deque()

    def add(self, node_id: str, instance: str, requests: ServiceRequests, now_s: float) -> None:
        """Record a node's counter. The first value, or the first after a reset, is a baseline."""
        previous = self._totals.get(node_id)
        self._totals[node_id] = _NodeTotal(instance, requests, now_s)
        if previous is not None and previous.instance == instance:
            count = requests.started - previous.requests.started
            if count > 0:
                # Spread over the whole interval, so that a delayed report is not seen as a burst.
                self._increases.append(_Increase(previous.time_s, now_s, count))
        self._expire(now_s)

    def may_have_requests(self) -> bool:
        """Return whether a request arrived recently, or was open at a node's last report."""
        return bool(self._increases) or any(total.requests.open for total in self._totals.values())

    def read(self, target: float, gateways: GatewayNodes, now_s: float) -> Reading:
        """Return the mean rate of the last `WINDOW_S` seconds."""
        self._expire(now_s)
        self._totals = {
            node_id: total for node_id, total in self._totals.items() if node_id in gateways.working
        }
        end_s = now_s - _LAG_S
        counts = (_count_between(increase, end_s - WINDOW_S, end_s) for increase in self._increases)
        rate = sum(counts) / WINDOW_S
        load = max(rate, target * _OPEN_REQUEST_LOAD) if self.may_have_requests() else rate
        is_complete = not gateways.missing and end_s - WINDOW_S >= self._started_s
        return Reading(
            metric=Metric.REQUESTS,
            target=target,
            total=rate,
            low=load,
            high=load if is_complete else math.inf,
            note="a request is waiting or in progress" if load > rate == 0 else "",
            error=_describe_missing(gateways.missing),
        )

    def _expire(self, now_s: float) -> None:
        while self._increases and self._increases[0].end_s <= now_s - _LAG_S - WINDOW_S:
            self._increases.popleft()


def _count_between(increase: _Increase, start_s: float, end_s: float) -> float:
    duration_s = increase.end_s - increase.start_s
    if not duration_s:
        return increase.requests if increase.end_s <= end_s else 0
    overlap_s = min(increase.end_s, end_s) - max(increase.start_s, start_s)
    return increase.requests * max(overlap_s, 0) / duration_s


def _describe_missing(names: tuple[str, ...]) -> str:
    if not names:
        return ""
    others = f" and {len(names) - 1} more" if len(names) > 1 else ""
    remedy = "upgrade an older node, or see skep gateway status"
    return f"no gateway counts the requests of node {names[0]}{others} ({remedy})"
