"""Predict the downtime that a change causes, and name the outages that it does not end."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from manager.orchestrator.claims.core.groups import has_members
from manager.orchestrator.claims.core.hazards import runs_database
from manager.orchestrator.core.blocked_update import explain_no_capacity
from manager.orchestrator.core.defaults import UpdateSettings, get_service_policy
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.immediate import is_immediate
from manager.orchestrator.core.overlap import (
    explain_conflict,
    explain_no_overlap,
    find_exclusive_source,
    receives_traffic,
    starts_first_by_default,
    with_safe_order,
)
from manager.orchestrator.drain.core import budget
from manager.reporting.finding import join_names
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.stacks.progress.availability import is_down, iter_serving_tasks
from manager.stacks.rules import StackRules
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.database_versions import find_active_upgrade
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import is_down_but_serving
from manager.state.queries.replication import is_replication_group
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import list_services
from manager.state.queries.targets import is_target
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import TaskForecast
from skep.api.types.services import UpdateState

_START_FIRST_HINT: Final = "`order: start-first` under `deploy.{config}`"
_SHARED_WRITE_CAVEAT: Final = "only if two tasks may write there at once (never for a database)"


def check_updates(comparison: Comparison) -> Iterator[Remark]:
    """Name the downtime of the stack's services."""
    services = list_services(comparison.tx, comparison.stack)
    return iter_downtime_hazards(
        comparison.tx, comparison.rules, services, comparison.forecast.tasks
    )


def check_outages(comparison: Comparison) -> Iterator[Remark]:
    """Name the services and nodes that are already down."""
    if comparison.rules.has_careful_plans:
        yield from _iter_down_services(comparison)
        yield from _iter_down_nodes(comparison)


def iter_downtime_hazards(
    tx: Transaction,
    rules: StackRules,
    services: Sequence[Service],
    forecasts: Mapping[str, TaskForecast],
) -> Iterator[Remark]:
    """Yield a hazard for each service whose running tasks all stop before a new one starts."""
    dependency_ids = {
        target.id
        for service in services
        for dependency in parse_dependencies(service.spec)
        if (target := find_service(tx, service.spec, dependency.name)) is not None
    }
    for service in services:
        forecast = forecasts.get(service.spec.Name)
        if forecast is None or not forecast.Replaced or service.job is not None:
            continue
        if hazard := _find_conversion_hazard(tx, service):
            yield hazard
            continue
        has_clients = receives_traffic(service.spec) or service.id in dependency_ids
        if not has_clients or active_rollout(tx, service.id) is not None:
            continue
        if (explanation := _explain_downtime(tx, rules, service, forecast)) is not None:
            cause, remedy = explanation
            yield Remark.hazard(
                HazardKind.DOWNTIME,
                f"service {service.spec.Name}",
                f"requests fail until its new task runs: the old one stops first, {cause}",
                remedy,
            )


def _iter_down_services(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard for each service that is already down and is not changed by the deploy."""
    tx = comparison.tx
    changed_ids = {*comparison.pruned_ids, *(watched.id for watched in comparison.watched)}
    for service in list_services(tx, comparison.stack):
        if service.id in changed_ids or find_active_upgrade(tx, service):
            continue  # the abort of an upgrade waits for the old server
        if is_down(tx, service, tx.now_ns):
            yield Remark.hazard(
                HazardKind.DOWNTIME,
                f"service {service.spec.Name}",
                "it has no healthy task now, and the deploy neither changes it nor waits for it",
                "`skep status` shows the cause",
            )


def _iter_down_nodes(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard for each node that is down, while tasks of the stack still run there."""
    tx = comparison.tx
    names = {service.id: service.spec.Name for service in list_services(tx, comparison.stack)}
    for node in filter(is_down_but_serving, tx.nodes.scan()):
        targets = filter(is_target, tx.tasks.by(node=node.id))
        if affected := sorted({names[t.service_id] for t in targets if t.service_id in names}):
            yield Remark.hazard(
                HazardKind.NODE,
                f"node {node.display_name}",
                f"it is down, so its tasks of {join_names(affected)} can be neither "
                "checked nor stopped",
                "start its daemon first; `skep status` shows the cause",
            )


def _explain_downtime(
    tx: Transaction, rules: StackRules, service: Service, forecast: TaskForecast
) -> tuple[str, str] | None:
    """Return the cause of a service's downtime and its remedy, or None if there is no downtime."""
    status = service.update_status
    service = with_safe_order(tx, service)
    is_rollback = status is not None and status.State == UpdateState.ROLLBACK_STARTED
    is_start_first_default = starts_first_by_default(tx, service)
    policy = get_service_policy(
        service, is_rollback=is_rollback, defaults_to_start_first=is_start_first_default
    )
    if not _replaces_all_at_once(tx, service, forecast, policy):
        return None
    if policy.is_start_first:
        cause = explain_no_capacity(tx, service) if policy.may_stop_first else ""
        return (f"because it {cause}", "add a node, or make room on one") if cause else None
    start_first = _START_FIRST_HINT.format(
        config="rollback_config" if is_rollback else "update_config"
    )
    source = find_exclusive_source(tx, service)
    if conflict := explain_conflict(tx, service) or (
        source and f"it writes to the volume {source}"
    ):
        pins_volumes = rules.pins_volumes
        remedy = "deploy when a short downtime is acceptable"
        # Suggest the label only for named volumes: an anonymous volume cannot be labelled.
        names = {mount.Source for mount in list_mounts(service.spec.TaskTemplate)}
        may_share = not runs_database(service.spec)
        if (
            may_share
            and conflict.removeprefix("it writes to the volume ") in names
            and pins_volumes
        ):
            remedy += f"; {_SHARED_WRITE_CAVEAT}, give the volume the label skep.volume=shared"
        elif may_share and conflict.startswith("it writes") and not source:
            remedy += f"; {_SHARED_WRITE_CAVEAT}, add {start_first}"
        elif "host port" in conflict:
            remedy = "publish the port without `mode: host`, or run a task on each of several nodes"
        return f"because {conflict}", remedy
    remedy = f"if two of its tasks may run at once, add {start_first}"
    reason = explain_no_overlap(tx, service)
    if not reason and not rules.starts_first:
        remedy = f"deploy with `{rules.defaults_flag}`, or add {start_first}"
        return "by the stack's defaults", remedy
    return f"because {reason or 'its rollback order is stop-first'}", remedy


def _replaces_all_at_once(
    tx: Transaction, service: Service, forecast: TaskForecast, policy: UpdateSettings
) -> bool:
    """Return whether a single update batch replaces all tasks that currently serve traffic."""
    serving_count = sum(1 for _ in iter_serving_tasks(tx, service))
    limit = None if is_immediate(service) else budget.get_budget(service.spec)
    batch_size = min(policy.parallelism or forecast.Replaced, forecast.Replaced)
    return 0 < serving_count <= (batch_size if limit is None else min(batch_size, max(limit, 1)))


def _find_conversion_hazard(tx: Transaction, service: Service) -> Remark | None:
    """Return the downtime of a running service that becomes a group, or stops being one."""
    is_group = is_replication_group(service.spec)
    is_serving = any(map(is_target, tx.tasks.by(service=service.id)))
    if not is_serving or is_group == has_members(tx, service):
        return None
    end = "a new member has copied its data" if is_group else "it runs without its group"
    return Remark.hazard(
        HazardKind.DOWNTIME,
        f"service {service.spec.Name}",
        f"requests fail until {end}",
        "deploy when downtime is acceptable",
    )
