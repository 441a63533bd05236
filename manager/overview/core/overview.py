"""Collect the findings of all checks, and sort and limit them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct

from api.types.autoscale import AutoscalerStatus
from api.types.gateway import GatewayReport
from api.types.node_health import HealthReport
from api.types.overview import Finding, Overview
from api.types.overview import FindingLevel as Level
from manager.access.core.findings import check_access, check_audit_log
from manager.access.core.sockets import check_socket
from manager.access.core.state import get_access_policy
from manager.access.oidc.core.findings import check_providers
from manager.core.store.query import View
from manager.core.task_summaries import TaskSummaries
from manager.gateway.core.status import ORDER_IN_PROGRESS, build_gateway_status
from manager.health.core.problems import check_node_problems
from manager.identity.core.status import check_signing_keys
from manager.inventory.core.findings import check_left_data, list_cluster_risks
from manager.overload.core.findings import check_evictions, check_overload
from manager.overview.core.cluster import (
    Voter,
    check_nodes,
    check_quorum,
    check_root_key,
    check_root_rotation,
    check_versions,
)
from manager.overview.core.deploys import check_stacks, check_update
from manager.overview.core.finding import FindingSubject
from manager.overview.core.networks import check_addresses, check_subnets
from manager.overview.core.tasks import SlotCounts, check_credentials, check_tasks
from manager.secrets.expiry.core.findings import check_expiries
from manager.secrets.generate.core.findings import check_renewals
from manager.secrets.vault.core.status import check_synced_secrets, check_unstable_secrets
from manager.trust.core.findings import check_trust

MAX_FINDINGS: Final = 100
"""The limit of each list: the problems, and the changes."""
_LEVELS: Final = tuple(Level)
_KINDS: Final = ("cluster", "node", "network", "stack", "service", "secret", "config", "gateway")


class Observations(Struct, frozen=True, kw_only=True):
    """The facts that are not in the store. `gateway_reports` is None except on the leader."""

    has_leader: bool
    cut_off_message: str = ""
    voters: Sequence[Voter]
    overload_lags_s: Mapping[str, float] = {}
    autoscalers: Sequence[AutoscalerStatus] = ()
    gateway_reports: Mapping[str, GatewayReport] | None = None
    health_reports: Mapping[str, HealthReport] = {}
    registry_mirrors: Sequence[str] = ()
    provider_failures: Mapping[str, str] = {}
    audit_problems: Sequence[str] = ()
    slot_counts: Mapping[str, SlotCounts] = {}


def build_overview(view: View, observed: Observations, now_ns: int) -> Overview:
    """Return the cluster's problems and changes."""
    findings = sorted(
        _iter_findings(view, observed, now_ns),
        key=lambda f: (_LEVELS.index(f.Level), _KINDS.index(f.Kind), f.Name),
    )
    counts = {level: sum(finding.Level is level for finding in findings) for level in Level}
    problem_count = counts[Level.ERROR] + counts[Level.WARNING]
    return Overview(
        IsStale=not observed.has_leader,
        Nodes=len(view.nodes),
        Services=sum(not service.is_removed for service in view.services.scan()),
        Counts=counts,
        Problems=findings[:problem_count][:MAX_FINDINGS],
        Changes=findings[problem_count:][:MAX_FINDINGS],
        Hazards=list_cluster_risks(view)[:MAX_FINDINGS],
    )


def _iter_findings(view: View, observed: Observations, now_ns: int) -> Iterator[Finding]:
    yield from check_quorum(
        observed.voters, observed.cut_off_message, has_leader=observed.has_leader
    )
    yield from check_overload(observed.overload_lags_s)
    yield from check_evictions(view)
    yield from check_versions(view)
    yield from check_root_key(view)
    yield from check_root_rotation(view)
    yield from check_signing_keys(view)
    yield from check_access(view)
    yield from check_audit_log(observed.audit_problems)
    yield from check_providers(observed.provider_failures)
    if (policy := get_access_policy(view)) is not None:
        from manager.access.admission.core import violations  # noqa: PLC0415 - off in most clusters

        yield from violations.check_scopes(view, policy)
    yield from check_nodes(view)
    yield from check_node_problems(view, observed.health_reports)
    yield from check_addresses(view)
    yield from check_subnets(view)
    yield from check_stacks(view, now_ns)
    yield from check_trust(view, observed.registry_mirrors, now_ns)
    summaries = TaskSummaries(view)
    for service in view.services.scan():
        if not service.is_removed:
            known = observed.slot_counts.get(service.id)
            yield from check_tasks(view, summaries, service, now_ns, known)
            if known is None or known.has_running_errors:
                yield from summaries.compute("credentials", service, check_credentials)
            yield from check_socket(view, service)
            yield from check_update(view, service, now_ns)
    yield from check_left_data(view)
    yield from check_expiries(view, now_ns)
    yield from check_synced_secrets(view)
    yield from check_unstable_secrets(view, now_ns)
    yield from check_renewals(view, now_ns)
    for autoscaler in observed.autoscalers:
        if autoscaler.Problem:
            message = f"cannot scale: {autoscaler.Problem}"
            command = f"skep autoscale status {autoscaler.Service}"
            subject = FindingSubject("service", autoscaler.Service)
            yield subject.report(Level.ERROR, "cannot-scale", message, command)
    for problem in build_gateway_status(view, observed.gateway_reports or {}, now_ns).Problems:
        is_ordering = problem.endswith(f"yet: {ORDER_IN_PROGRESS}")
        level, reason = (Level.PROGRESS, "ordering") if is_ordering else (Level.ERROR, "gateway")
        yield FindingSubject("gateway").report(level, reason, problem, "skep gateway status")
    if observed.has_leader and observed.gateway_reports is None:
        message = "the leader is slow or runs an older version: some checks were skipped"
        yield FindingSubject("cluster").report(
            Level.WARNING, "incomplete", message, "skep cluster status"
        )
