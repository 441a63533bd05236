"""The periods for which the whole cluster was off. They do not count against nodes or data."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster, Downtime
from skep.process.times import DAY_NS

MAX_SILENCE_NS: Final = DAY_NS // 2
"""A leader writes at least this often, so that a gap of a day in the log is a downtime."""

_MIN_DOWNTIME_NS: Final = DAY_NS
_MAX_DOWNTIMES: Final = 50


def has_downtimes(state: View | Transaction) -> bool:
    """Return whether all managers can store downtimes."""
    return state.schema >= FIELDS[Cluster]["downtimes"]


def record_running(tx: Transaction) -> None:
    """Record that the cluster runs, although nothing has changed."""
    for cluster in [*tx.clusters]:
        tx.clusters.update(replace(cluster, running_ns=tx.now_ns))


def record_downtime(tx: Transaction, duration_ns: int) -> None:
    """Record that the cluster has not run for this long, until now."""
    if duration_ns < _MIN_DOWNTIME_NS or not has_downtimes(tx):
        return
    downtime = Downtime(start_ns=tx.now_ns - duration_ns, end_ns=tx.now_ns)
    for cluster in [*tx.clusters]:
        tx.clusters.update(
            replace(cluster, downtimes=(*cluster.downtimes, downtime)[-_MAX_DOWNTIMES:])
        )


def list_downtimes(state: View | Transaction) -> list[Downtime]:
    """Return the recorded downtimes, oldest first."""
    return [downtime for cluster in state.clusters for downtime in cluster.downtimes]


def compute_running_ns(downtimes: Iterable[Downtime], since_ns: int, now_ns: int) -> int:
    """Return for how long the cluster has run between two times."""
    off_ns = sum(
        max(min(downtime.end_ns, now_ns) - max(downtime.start_ns, since_ns), 0)
        for downtime in downtimes
    )
    return max(now_ns - since_ns - off_ns, 0)
