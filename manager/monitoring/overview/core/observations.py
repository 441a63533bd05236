"""The input of the checks, apart from the stored state."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from msgspec import Struct

from manager.health.core.evidence import Evidence
from manager.monitoring.overview.core.cluster import (
    ManagerLink,
    Voter,
)
from manager.monitoring.overview.core.replication import Lags
from manager.reporting.finding import FindingCheck
from manager.reporting.traffic_verdicts import TrafficProblem
from manager.state.core.query import View
from manager.tasks.core.index import SlotCounts
from manager.wireguard.core.reports import Observed
from skep.api.types.cluster.autoscale import AutoscalerStatus
from skep.api.types.monitoring.node_health import HealthReport
from skep.api.types.networking.gateway import GatewayReport


class Observations(Struct, frozen=True, kw_only=True):
    """Runtime state that is not stored. `gateway_reports` is None except on the leader.

    has_cluster_wide_access:
                         if true, messages may mention any object.
    partition_message:   explains why this manager is partitioned from the leader, if it is.
    secret_checks:       yields the checks for secrets; injected because secret sources do I/O.
    failed_checks:       maps the name of each check that could not run to its error message.
    loop_failures:       a message for each of this manager's loops that has failed.
    member_ids:          the nodes that are members of Raft.
    evidence:            the times of the nodes' reports, on the monotonic clock of `now_s`.
    """

    has_leader: bool
    leader_id: str = ""
    partition_message: str = ""
    voters: Sequence[Voter]
    unreachable_learners: Mapping[str, str] = {}
    hung_managers: Mapping[str, str] = {}  # the names of managers with a hung disk, by node id
    overload_lags_s: Mapping[str, float] = {}
    manager_links: Sequence[ManagerLink] = ()
    autoscalers: Sequence[AutoscalerStatus] = ()
    gateway_reports: Mapping[str, GatewayReport] | None = None
    health_reports: Mapping[str, HealthReport] = {}
    evidence: Mapping[str, Evidence] = {}
    lags: Lags = {}
    now_s: float = 0.0
    member_ids: Collection[str] = ()
    wireguard: Observed | None = None
    is_traffic_unjudged: bool = False
    traffic_problems: Mapping[str, Sequence[TrafficProblem]] = {}
    stranded_images: Mapping[str, str] = {}
    registry_mirrors: Sequence[str] = ()
    provider_failures: Mapping[str, str] = {}
    audit_problems: Sequence[str] = ()
    slot_counts: Mapping[str, SlotCounts] = {}
    has_cluster_wide_access: bool = False
    secret_checks: Callable[[View, int], Iterable[tuple[str, FindingCheck]]] = lambda _v, _t: ()
    failed_checks: Mapping[str, str] = {}
    loop_failures: Sequence[str] = ()
