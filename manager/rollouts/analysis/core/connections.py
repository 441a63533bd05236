"""The `max-failed-connections` check: fail a rollout if too many canary connections fail.

Each node counts the connections that it load-balances to the tasks, and reports the counts to the
leader. `share` is the canary weight, in percent.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from msgspec import Struct

from manager.rollouts.analysis.core.doubts import is_far_above
from manager.rollouts.analysis.core.results import CheckResult, CheckState
from manager.rollouts.core.machine import Verdict
from manager.state.objects.rollout import Analysis, ConnectionLimit, Rollout
from manager.state.queries.rollouts import UNDECIDED_CONNECTIONS, has_undecided_connections
from skep.api.types.deploys.connections import ConnectionCount, ConnectionCounts

CONNECTIONS_CHECK: Final = "max-failed-connections"
_PASSED: Final = Verdict()
_PERCENT: Final = 100
# The maximum age of counts: nodes read them every two seconds, and report them with heartbeats.
_MAX_REPORT_LAG_NS: Final = 10_000_000_000


class CountKey(NamedTuple):
    """The key of a connection count: the reporting node, the target task, and the task's port."""

    node_id: str
    task_id: str
    port: int


_Counts = Mapping[CountKey, ConnectionCount]


class ConnectionReports:
    """The latest connection counts that the nodes have reported to this leader.

    services:  the ids of the services whose connections are counted.
    verdicts:  the latest verdict for each rollout, by service id.
    undecided: whether each rollout's connections look bad but are too few, by service id.
    totals:    the connection totals of each rollout, by service id and canary revision.
    on_report: called with a node's id, its counts, and its previous counts.
    get_period_s: returns the time between a node's reports.
    """

    def __init__(self, get_period_s: Callable[[], float] = float) -> None:
        self.get_period_s = get_period_s
        self.on_report: Callable[[str, ConnectionCounts, ConnectionCounts], None] = lambda *_: None
        self.services: tuple[str, ...] = ()
        self.nodes: dict[str, ConnectionCounts] = {}
        self.nodes_without_counts: set[str] = set()
        self.verdicts: dict[str, Verdict] = {}
        self.undecided: dict[str, bool] = {}
        self.totals: dict[tuple[str, int], ConnectionTotals] = {}

    def record(self, node_id: str, counts: ConnectionCounts | None) -> None:
        """Replace a node's counts, by task and port.

        `counts` is None if the node cannot count connections, as with older releases.
        """
        if counts is None:
            self.nodes_without_counts.add(node_id)
            self.nodes.pop(node_id, None)
        else:
            self.nodes_without_counts.discard(node_id)
            self.on_report(node_id, counts, self.nodes.get(node_id, counts))
            self.nodes[node_id] = counts

    def evaluate_step(self, rollout: Rollout) -> Verdict:
        """Return whether the connections let a step end. A new leader keeps an earlier doubt."""
        is_checked = rollout.analysis is not None and rollout.analysis.connections is not None
        if is_checked and self.undecided.get(rollout.id, has_undecided_connections(rollout)):
            return Verdict(inconclusive=UNDECIDED_CONNECTIONS)
        return _PASSED

    def get_counts(self, tasks: Collection[str]) -> dict[CountKey, ConnectionCount]:
        """Return the counts for these tasks."""
        return {
            CountKey(node_id, task_id, port): count
            for node_id, counts in self.nodes.items()
            for (task_id, port), count in counts.items()
            if task_id in tasks
        }


class RolloutTaskIds(Struct, frozen=True, kw_only=True):
    """The ids of a service's canary and stable tasks during a rollout.

    `warming_up` holds the new canary tasks, which may not be listening on their ports yet.
    """

    canary: frozenset[str]
    warming_up: frozenset[str]
    stable: frozenset[str]


class ConnectionTotals:
    """The number of connections to the canary and to the stable tasks.

    `canary` and `stable` cover the whole rollout; the `step_*` counters cover the current step.
    """

    def __init__(self) -> None:
        self.canary = self.stable = ConnectionCount()
        self.step_canary = self.step_stable = 0
        self.share = 0
        self._weight_changed_ns = 0
        self._last_counts: dict[CountKey, ConnectionCount] = {}

    def add(
        self, reports: ConnectionReports, tasks: RolloutTaskIds, share: int, now_ns: int
    ) -> None:
        """Add the connections that nodes have reported since the last call."""
        if share != self.share:
            self.share, self._weight_changed_ns = share, now_ns
            self.step_canary = self.step_stable = 0
        counts = reports.get_counts(tasks.canary | tasks.warming_up | tasks.stable)
        increase = _compute_increase(counts, self._last_counts)
        self._last_counts |= counts
        canary = _sum_counts(increase[key] for key in increase if key.task_id not in tasks.stable)
        stable = _sum_counts(increase[key] for key in increase if key.task_id in tasks.stable)
        self.canary += canary
        self.stable += stable
        # Skip the first reports of a step, which may still reflect the previous canary weight.
        if now_ns >= self._weight_changed_ns + _MAX_REPORT_LAG_NS:
            self.step_canary += canary.begun
            self.step_stable += stable.begun


class ConnectionWindow:
    """A sliding window over canary connections, reset whenever the rollout changes state.

    A window closes once it spans one analysis interval and contains at least `min_connections`
    connections. Only the current and the previous window are evaluated. The reported counts are
    cumulative, so those in a node's first report, and those of tasks that are still warming up,
    only serve as the baseline from which increases are measured.

    is_undecided: far too many connections fail. It stays set until there are enough to judge.
    """

    def __init__(self, since_ns: int, *, is_undecided: bool = False) -> None:
        self.is_undecided = is_undecided
        self.since_ns = since_ns
        self._window_start_ns = since_ns
        self._nodes: set[str] = set()
        self._previous_baseline: dict[CountKey, ConnectionCount] = {}
        self._baseline: dict[CountKey, ConnectionCount] = {}
        self._has_passed = False
        self._recent = ConnectionCount()

    def evaluate(
        self, analysis: Analysis, reports: ConnectionReports, tasks: RolloutTaskIds, now_ns: int
    ) -> Verdict:
        """Evaluate the connections to the canary tasks, and return the verdict.

        Ports on which all connections to the stable tasks fail are ignored, since they are closed
        in both versions.
        """
        limit = analysis.connections
        assert limit is not None
        current = reports.get_counts(tasks.canary | tasks.warming_up)
        excluded = {
            key: count
            for key, count in current.items()
            if key.node_id not in self._nodes or key.task_id in tasks.warming_up
        }
        self._nodes = {*reports.nodes}
        self._previous_baseline |= excluded
        self._baseline |= excluded
        closed_ports = _find_closed_ports(reports.get_counts(tasks.stable))
        open_port_counts = {
            key: count for key, count in current.items() if key.port not in closed_ports
        }
        recent = _compute_increase(open_port_counts, self._previous_baseline)
        self._recent = total = _sum_counts(recent.values())
        if total.begun >= limit.min_connections and _exceeds_limit(limit, total):
            return Verdict(failure=_describe_failure(limit, total, recent))
        self.is_undecided = total.begun < limit.min_connections and (
            self.is_undecided
            or is_far_above(total.failed, total.begun, limit.max_percent / _PERCENT)
        )
        window = _sum_counts(_compute_increase(open_port_counts, self._baseline).values())
        if (
            window.begun >= limit.min_connections
            and now_ns >= self._window_start_ns + analysis.interval_ns
        ):
            self._previous_baseline, self._baseline = self._baseline, current
            self._window_start_ns = now_ns
            self._has_passed = True
        if self._has_passed or not limit.is_required:
            return _PASSED
        if now_ns < self.since_ns + 2 * analysis.interval_ns + _MAX_REPORT_LAG_NS:
            return Verdict(is_pending=True)
        return _inconclusive_verdict(limit, window, len(reports.nodes_without_counts))

    def result(self, limit: ConnectionLimit) -> CheckResult:
        """Return the state and the counts of the last evaluation."""
        count = self._recent
        state = CheckState.FAILING if _exceeds_limit(limit, count) else CheckState.PASSING
        if count.begun < limit.min_connections:
            state = CheckState.UNDECIDED if self.is_undecided else CheckState.PENDING
        return CheckResult(
            name=CONNECTIONS_CHECK,
            state=state,
            message=(
                f"{count.failed} of {count.begun} recent connections to the new tasks failed: "
                f"at most {limit.max_percent:g} % of {limit.min_connections} or more may"
            ),
            values={
                "connections": count.begun,
                "failed": count.failed,
                "max_percent": limit.max_percent,
            },
        )


def _compute_increase(current: _Counts, before: _Counts) -> dict[CountKey, ConnectionCount]:
    return {key: count.since(before.get(key, ConnectionCount())) for key, count in current.items()}


def _sum_counts(counts: Iterable[ConnectionCount]) -> ConnectionCount:
    return sum(counts, ConnectionCount())


def _find_closed_ports(stable: _Counts) -> set[int]:
    ports = {
        port: _sum_counts(stable[key] for key in stable if key.port == port)
        for _, _, port in stable
    }
    return {port for port, count in ports.items() if 0 < count.begun <= count.failed}


def _exceeds_limit(limit: ConnectionLimit, count: ConnectionCount) -> bool:
    return count.failed * _PERCENT > limit.max_percent * count.begun


def _describe_failure(limit: ConnectionLimit, total: ConnectionCount, counts: _Counts) -> str:
    ports = sorted({key.port for key, count in counts.items() if count.failed})
    return (
        f"{total.failed} of {total.begun} connections to the new tasks failed "
        f"({total.refused} refused, {total.unanswered} unanswered; "
        f"port {', '.join(map(str, ports))}): at most {limit.max_percent:g} % may"
    )


def _inconclusive_verdict(
    limit: ConnectionLimit, count: ConnectionCount, nodes_without_counts: int
) -> Verdict:
    message = (
        f"only {count.begun} connections to the new tasks were counted, not {limit.min_connections}"
    )
    nodes = f" (nodes that count none: {nodes_without_counts})" if nodes_without_counts else ""
    return Verdict(inconclusive=f"max-failed-connections: {message}{nodes}")
