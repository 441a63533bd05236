"""Collect the runtime state of the managers and the leader for the overview (`skep status`)."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import structlog
from msgspec.structs import replace

from manager.autoscale.status import list_autoscalers
from manager.health.core.findings import blame_leader_clock
from manager.images.core.stranded import find_stranded_images
from manager.monitoring.env import MonitoringEnv
from manager.monitoring.overview.core.cluster import ManagerLink, Voter
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview, list_findings
from manager.relay.partition import explain_partition
from manager.routing.env import ManagerEnv
from manager.secrets.findings import iter_secret_checks
from manager.state.core.query import View
from manager.state.queries.scopes import get_access_policy
from manager.swarm.status import get_cluster_status
from manager.tasks.index_cache import TaskIndexCache
from manager.trust.admission import list_mirrors
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.monitoring.overview import Finding, Overview

log = structlog.get_logger(__name__)


async def inspect_cluster(
    env: MonitoringEnv,
    manager: ManagerEnv,
    *,
    is_stale: bool,
    audit_problems: Sequence[str],
    indexes: TaskIndexCache,
) -> Overview:
    """Return the cluster's problems and the changes in progress.

    `is_stale` means that no leader has confirmed that this manager's state is up to date.
    """
    view, observed = await _observe(env, manager, audit_problems, indexes, is_stale=is_stale)
    return await asyncio.to_thread(build_overview, view, observed, manager.clock.now_ns())


async def scan_cluster(
    env: MonitoringEnv, manager: ManagerEnv, audit_problems: Sequence[str], indexes: TaskIndexCache
) -> tuple[list[Finding], float]:
    """Return all findings, and the seconds that the checks took without waiting for managers."""
    view, observed = await _observe(env, manager, audit_problems, indexes, is_stale=False)
    started_s = manager.clock.now_s()
    findings = await asyncio.to_thread(list_findings, view, observed, manager.clock.now_ns())
    return findings, manager.clock.now_s() - started_s


async def _observe(
    env: MonitoringEnv,
    manager: ManagerEnv,
    audit_problems: Sequence[str],
    indexes: TaskIndexCache,
    *,
    is_stale: bool,
) -> tuple[View, Observations]:
    failures: dict[str, str] = {}

    async def explain_missing_leader() -> str:
        with _record_failure("the other managers", failures):
            return await explain_partition(manager)
        return ""

    # Both calls wait for unresponsive managers. If the user has already waited for a leader, run
    # them concurrently to limit the delay.
    if is_stale:
        status, partition_message = await asyncio.gather(
            get_cluster_status(manager), explain_missing_leader()
        )
    else:
        status = await get_cluster_status(manager)
        partition_message = "" if status.HasQuorum else await explain_missing_leader()
    collector, health, verdicts = env.rollout_collector(), env.health(), env.traffic_verdicts()
    policy = get_access_policy(env.store.view())
    providers = [] if policy is None else policy.Providers
    members = [(member.Hostname or member.NodeID, member) for member in status.Members]
    observed = Observations(
        has_leader=status.HasQuorum and not is_stale,
        leader_id=next((m.NodeID for m in status.Members if m.IsLeader), ""),
        partition_message=partition_message,
        voters=[
            Voter(name, m.IsReachable, m.Address, m.NodeID, m.CommitIndex, m.IsStalled)
            for name, m in members
            if m.IsVoter
        ],
        unreachable_learners={
            name: m.Address
            for name, m in members
            if not (m.IsVoter or m.IsReachable or m.IsStalled)
        },
        hung_managers={m.NodeID: name for name, m in members if m.IsDiskHung},
        overload_lags_s={name: m.LagSeconds for name, m in members if m.IsOverloaded},
        manager_links=[
            ManagerLink(name, m.RoundTripSeconds, m.IsLinkSaturated, m.DeposedSecondsAgo)
            for name, m in members
        ],
        gateway_reports=None if collector is None else dict(collector.reports.latest),
        health_reports={} if health is None else dict(health.latest),
        evidence={} if health is None else dict(health.evidence),
        lags={} if health is None else dict(health.lags),
        now_s=manager.clock.now_s(),
        member_ids={member.NodeID for member in status.Members},
        wireguard=env.observe_wireguard(),
        is_traffic_unjudged=verdicts is not None and verdicts.is_warming_up,
        traffic_problems={} if verdicts is None else dict(verdicts.problems),
        audit_problems=audit_problems if env.rights is UNRESTRICTED else (),
        provider_failures={p.Name: env.id_tokens.get_failure(p) for p in providers},
        has_cluster_wide_access=env.rights is UNRESTRICTED
        or env.rights.get_stacks("inspect", "cluster") is UNRESTRICTED,
        secret_checks=iter_secret_checks,
        failed_checks=failures,
        loop_failures=[
            failure.describe("the leader's" if manager.leadership.is_leader else "this manager's")
            for failure in manager.list_loop_failures()
        ],
    )
    if (clock := manager.store.clock).problem:
        reports = blame_leader_clock(
            observed.health_reports, env.node_id, clock.problem, is_error=not clock.may_sign
        )
        observed = replace(observed, health_reports=reports)
    with _record_failure("autoscaling", failures):
        observed = replace(observed, autoscalers=list_autoscalers(env))
    with _record_failure("registry mirrors", failures):
        observed = replace(observed, registry_mirrors=await list_mirrors(env))
    view = env.store.view()
    if (tracker := env.image_tracker()) is not None:
        with _record_failure("local images", failures):
            stranded = find_stranded_images(view, tracker.inventory)
            observed = replace(observed, stranded_images=stranded)
    if await indexes.try_update(env.store):
        async with indexes.open(env.store) as (view, index):
            observed = replace(observed, slot_counts=index.count_slots(view.services.scan()))
    return view, observed


@contextmanager
def _record_failure(subject: str, failures: dict[str, str]) -> Iterator[None]:
    """Record an exception as a failed check, so that the other checks still run."""
    try:
        yield
    except Exception as error:
        log.exception("overview.check_failed", subject=subject)
        failures[subject] = str(error) or type(error).__name__
