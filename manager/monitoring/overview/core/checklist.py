"""All checks of `skep status`, grouped by the evidence on which they rest."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

from manager.access.admission.core import violations
from manager.access.core.findings import check_access, check_audit_log, check_socket
from manager.access.oidc.core.providers import check_providers
from manager.data.standby.core.findings import check_standby_copies
from manager.data.status.core.findings import check_data
from manager.data.status.core.setbacks import check_setbacks
from manager.gateway.core.maintenance import check_maintenance
from manager.gateway.core.status import ORDER_IN_PROGRESS, build_gateway_status
from manager.health.core.findings import check_node_problems, check_paths
from manager.identity.core.keyring import check_signing_keys
from manager.images.core.findings import check_local_images
from manager.images.core.stranded import check_stranded_images
from manager.monitoring.alerts.core.outbox import check_deliveries
from manager.monitoring.overview.core.certificates import check_expired_signers
from manager.monitoring.overview.core.checks import CURRENT, MISSING, CheckResults
from manager.monitoring.overview.core.clones import check_clones
from manager.monitoring.overview.core.cluster import (
    check_learners,
    check_manager_links,
    check_members,
    check_nodes,
    check_quorum,
    check_root_key,
    check_root_rotation,
    check_versions,
)
from manager.monitoring.overview.core.credentials import check_credentials
from manager.monitoring.overview.core.database_settings import check_settings
from manager.monitoring.overview.core.deploys import check_stacks, check_update
from manager.monitoring.overview.core.machines import check_joins, check_removals, check_upgrade
from manager.monitoring.overview.core.manager_disks import check_manager_disks
from manager.monitoring.overview.core.networks import check_addresses, check_subnets
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.ports import check_ports
from manager.monitoring.overview.core.recent_changes import RecentChanges
from manager.monitoring.overview.core.replication import check_replication
from manager.monitoring.overview.core.running_tasks import (
    TaskProblems,
    check_task_problems,
    check_tasks_on_faulty_disks,
    check_traffic,
    group_task_problems,
)
from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.monitoring.overview.core.silence import SilentNodes
from manager.monitoring.overview.core.tasks import check_tasks
from manager.orchestrator.claims.core.findings import check_writers
from manager.orchestrator.claims.core.first_starts import check_first_starts
from manager.orchestrator.claims.core.member_data import list_groups
from manager.orchestrator.claims.core.split_stacks import check_split_stacks
from manager.orchestrator.data_loss.core.hazards import check_stranded_data
from manager.overload.core.lag import check_evictions, check_overload
from manager.previews.core.progress import check_previews
from manager.reporting.finding import FindingCheck, FindingSubject
from manager.state.core.query import View
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.scopes import get_access_policy
from manager.state.queries.task_summaries import TaskSummaries
from manager.trust.core.findings import check_trust
from manager.wireguard.core.findings import check_wireguard
from skep.api.behavior_changes.v0_5 import UNKNOWN_STATUS
from skep.api.compatibility import CompatibilityLevel
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.types.cluster.autoscale import AutoscalerStatus
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.networking.gateway import GatewayReport

_CLUSTER: Final = FindingSubject("cluster")

_Checks: TypeAlias = Iterator[tuple[str, FindingCheck]]


def run_checks(
    view: View, observed: Observations, level: CompatibilityLevel, now_ns: int
) -> CheckResults:
    """Run all checks, and count their findings as at `level`.

    A check whose evidence is missing is unknown.
    """
    results = CheckResults(level, may_read_errors=observed.has_cluster_wide_access)
    for name, error in observed.failed_checks.items():
        results.add_error(name, error)
    results.run(_iter_manager_checks(view, observed, now_ns), CURRENT)
    state_basis, report_basis = CURRENT if observed.has_leader else MISSING, MISSING
    results.run(_iter_state_checks(view, observed, now_ns), state_basis)
    if observed.has_leader and observed.gateway_reports is not None:
        silent = SilentNodes(view, observed.evidence, observed.now_s)
        report_basis = silent.basis
        checks = ("nodes' reports", silent.check_nodes), ("services", silent.check_tasks)
        results.run(checks, report_basis)
    results.run(_iter_report_checks(view, observed, now_ns), report_basis)
    return results


def _iter_manager_checks(view: View, observed: Observations, now_ns: int) -> _Checks:
    """Yield the checks that rest on the managers' answers to this request."""
    check_voters = partial(check_quorum, observed.voters, observed.partition_message)
    yield "the quorum", partial(check_voters, has_leader=observed.has_leader)
    check_dates = partial(check_expired_signers, view, now_ns)
    yield "the certificates' dates", partial(check_dates, has_leader=observed.has_leader)
    if observed.has_leader:
        yield "the new managers", partial(check_learners, observed.unreachable_learners)
        yield "the new managers", partial(check_members, view, observed.member_ids, now_ns)
    check_disks = partial(check_manager_disks, observed.hung_managers, observed.health_reports)
    yield "the managers' disks", partial(check_disks, observed.leader_id)
    yield "overload", partial(check_overload, observed.overload_lags_s)
    yield "the managers' links", partial(check_manager_links, view, observed.manager_links)
    yield "the managers' loops", partial(_check_loops, observed)


def _iter_state_checks(view: View, observed: Observations, now_ns: int) -> _Checks:
    """Yield the checks that rest on the replicated state, which a leader must confirm."""
    yield "lost nodes", partial(check_evictions, view)
    yield "versions", partial(check_versions, view)
    yield "the upgrade", partial(check_upgrade, view, now_ns)
    yield "new nodes", partial(check_joins, view, now_ns)
    yield "leaving nodes", partial(check_removals, view, now_ns)
    yield "the root CA", partial(check_root_key, view)
    yield "the root CA", partial(check_root_rotation, view)
    yield "signing keys", partial(check_signing_keys, view)
    yield "the access policy", partial(check_access, view)
    yield "the audit log", partial(check_audit_log, observed.audit_problems)
    yield "providers", partial(check_providers, observed.provider_failures)
    yield "scopes", partial(_check_scopes, view)
    yield "nodes", partial(check_nodes, view, now_ns, has_leader=observed.has_leader)
    yield "nodes", partial(check_clones, view)
    yield "networks", partial(check_addresses, view)
    yield "subnets", partial(check_subnets, view)
    yield "stacks", partial(check_stacks, view, now_ns)
    yield "stacks", partial(check_previews, view, now_ns)
    yield "signed images", partial(check_trust, view, observed.registry_mirrors, now_ns)
    yield "local images", partial(check_local_images, view, now_ns)
    yield "local images", partial(check_stranded_images, observed.stranded_images)
    yield "volumes", partial(check_stranded_data, view)
    yield "volumes", partial(check_writers, view)
    yield "volumes", partial(check_first_starts, view)
    yield "volumes", partial(check_split_stacks, view)
    yield "volumes", partial(check_setbacks, view)
    yield "volumes", partial(check_standby_copies, view, now_ns)
    yield "backups", partial(check_data, view, now_ns)
    yield from observed.secret_checks(view, now_ns)
    may_read_messages = observed.has_cluster_wide_access
    yield "webhooks", partial(check_deliveries, view, has_cluster_wide_access=may_read_messages)


def _iter_report_checks(view: View, observed: Observations, now_ns: int) -> _Checks:
    """Yield the checks that rest on the nodes' reports, which only the leader has."""
    reports, may_read_messages = observed.health_reports, observed.has_cluster_wide_access
    yield "nodes' reports", partial(_check_leader, view, observed)
    check_problems = partial(check_node_problems, view, reports, observed.leader_id)
    yield "nodes' problems", partial(check_problems, may_read_messages=may_read_messages)
    yield "the paths between nodes", partial(check_paths, view, reports)
    yield "WireGuard", partial(check_wireguard, view, observed.wireguard, reports)
    yield "services", partial(check_tasks_on_faulty_disks, view, reports)
    summaries, changes = TaskSummaries(view), RecentChanges(view)
    task_problems = group_task_problems(view, reports)
    for service in view.services.scan():
        if not service.is_removed:
            reporter = ServiceReporter(view, service, changes, now_ns)
            problems = task_problems.get(service.id, ())
            yield "services", partial(_check_service, reporter, summaries, observed, problems)
    if list_groups(view):
        yield "replication groups", partial(check_replication, view, observed.lags, now_ns)
    yield "autoscaling", partial(_check_autoscalers, observed.autoscalers)
    yield "the gateway", partial(_check_gateway, view, observed.gateway_reports or {}, now_ns)


def _check_loops(observed: Observations) -> Iterator[Finding]:
    for message in observed.loop_failures:
        yield _CLUSTER.report(Level.WARNING, "loop-failed", message, "skep doctor --bundle")


def _check_leader(view: View, observed: Observations) -> Iterator[Finding]:
    if observed.has_leader and observed.gateway_reports is None:
        message = "the leader is slow or runs an older version: some checks were skipped"
        yield _CLUSTER.report_unknown(Level.ERROR, "incomplete", message, "skep cluster status")
    elif observed.is_traffic_unjudged and not is_change_disabled(view, UNKNOWN_STATUS):
        message = "the leader is new, and has not judged the services' requests yet"
        yield _CLUSTER.report_unknown(Level.WARNING, "incomplete", message, "skep top traffic")


def _check_scopes(view: View) -> Iterator[Finding]:
    if (policy := get_access_policy(view)) is not None:
        yield from violations.check_scopes(view, policy)


def _check_service(
    reporter: ServiceReporter,
    summaries: TaskSummaries,
    observed: Observations,
    task_problems: TaskProblems,
) -> Iterator[Finding]:
    view, service, now_ns = reporter.view, reporter.service, reporter.now_ns
    slot_counts = observed.slot_counts.get(service.id)
    yield from check_tasks(reporter, summaries, slot_counts)
    if task_problems:
        yield from check_task_problems(reporter, task_problems)
    yield from check_traffic(reporter, observed.traffic_problems.get(service.id, ()))
    has_errors = slot_counts is None or slot_counts.has_running_errors
    # A route's port can change without any change of the tasks.
    if has_errors or HTTP_TARGET_PORT.is_set(service.spec.Labels):
        has_problem = bool(observed.traffic_problems.get(service.id))
        yield from check_ports(reporter, summaries, has_traffic_problem=has_problem)
    if has_errors:
        yield from summaries.compute("credentials", service, check_credentials)
    yield from check_settings(view, service, now_ns)
    yield from check_socket(view, service)
    yield from check_maintenance(service)
    yield from check_update(view, service, now_ns)


def _check_autoscalers(autoscalers: Sequence[AutoscalerStatus]) -> Iterator[Finding]:
    for autoscaler in autoscalers:
        if autoscaler.Problem:
            message = f"cannot scale: {autoscaler.Problem}"
            command = f"skep autoscale status {autoscaler.Service}"
            subject = FindingSubject("service", autoscaler.Service)
            yield subject.report(Level.ERROR, "cannot-scale", message, command)


def _check_gateway(
    view: View, reports: Mapping[str, GatewayReport], now_ns: int
) -> Iterator[Finding]:
    for problem in build_gateway_status(view, reports, now_ns).Problems:
        is_ordering = problem.endswith(f"yet: {ORDER_IN_PROGRESS}")
        level, reason = (Level.PROGRESS, "ordering") if is_ordering else (Level.ERROR, "gateway")
        yield FindingSubject("gateway").report(level, reason, problem, "skep gateway status")
