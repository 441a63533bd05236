"""Predict the effect of a deploy or a rollback on tasks, and the downtime that it causes.

Downtime is reported as a *hazard*: a risk that the deploy plan shows, with a remedy.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import build_consumer
from manager.orchestrator.claims.core.hazards import runs_database
from manager.orchestrator.core.blocked_update import explain_no_capacity
from manager.orchestrator.core.defaults import UpdateSettings, get_service_policy
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.immediate import is_immediate
from manager.orchestrator.core.overlap import (
    explain_conflict,
    explain_no_overlap,
    find_exclusive_source,
    iter_exclusive_sources,
    receives_traffic,
    starts_first_by_default,
    with_safe_order,
)
from manager.orchestrator.data_loss.core.hazards import list_data_hazards
from manager.orchestrator.drain.core import budget
from manager.reporting.finding import join_names
from manager.stacks.checks.groups import explain_group_refusal, find_conversion_hazard
from manager.stacks.checks.writers import check_writers
from manager.stacks.core.scheduling_dry_run import forecast_tasks
from manager.stacks.progress.availability import is_down, iter_serving_tasks
from manager.stacks.progress.restores import find_awaited_dump, list_awaited_dumps
from manager.stacks.write.changeset import Changeset
from manager.state.core.transaction import Transaction
from manager.state.objects.node import node_volume_id
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import get_node_name, is_down_but_serving
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import list_services
from manager.state.queries.targets import is_target
from manager.state.queries.task_state import is_active
from skep.api.labels.host_access import is_allowed_by, list_privileges
from skep.api.types.claims import describe_outside_writer
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.services import UpdateState
from skep.api.types.stacks import StackChange, TaskForecast
from skep.process.printable import sanitize_line

_START_FIRST_HINT: Final = "`order: start-first` under `deploy.{config}`"
_SHARED_WRITE_CAVEAT: Final = "only if two tasks may write there at once (never for a database)"


def forecast_changes(changeset: Changeset) -> list[StackChange]:
    """Return the changes, with a task forecast added to each service change."""
    tx = changeset.tx
    if not changeset.errors:  # a service that was rejected still has its old spec
        check_writers(changeset)
    forecasts = _simulate_scheduling(changeset)
    changeset.hazards += list_downtime_hazards(changeset, forecasts)
    if changeset.rules.has_careful_plans:
        changeset.hazards += list_outage_hazards(changeset)
        changeset.hazards += _iter_down_node_hazards(changeset)
    for service in filter(None, map(tx.services.get, changeset.pruned_ids)):
        active_count = sum(map(is_active, tx.tasks.by(service=service.id)))
        forecasts[service.spec.Name] = TaskForecast(Stopped=active_count)
    return [
        replace(change, Tasks=forecasts.get(change.Name)) if change.Kind == "service" else change
        for change in changeset.changes
    ]


def _simulate_scheduling(changeset: Changeset) -> dict[str, TaskForecast]:
    """Return the forecast for each changed service, and add an error for unschedulable tasks."""
    tx = changeset.tx
    placed: list[Task] = []
    services = [tx.services.require(watched.id) for watched in changeset.watched]
    forecasts = forecast_tasks(tx, services, placed.append)
    if not changeset.rules.pins_volumes:  # newer defaults pin all data to a node
        kept = [s for s in list_services(tx, changeset.stack) if s.id not in changeset.pruned_ids]
        changeset.hazards += list_data_hazards(tx, kept, placed)
    else:
        changeset.errors += _iter_outside_writer_errors(changeset, placed)
    dumps = list_awaited_dumps(tx, changeset.created_ids, tx.now_ns)
    for service in services:
        name = service.spec.Name
        if (dump := find_awaited_dump(tx, dumps, service)) is not None:
            changeset.warnings.append(f"service {name}: {dump.reason}")
            forecasts[name] = replace(forecasts[name], Unplaced={})
        elif refusal := explain_group_refusal(changeset, service):
            changeset.errors.append(f"service {name}: {refusal}")
            forecasts[name] = replace(forecasts[name], Unplaced={})
    for name, forecast in forecasts.items():
        for reason, count in forecast.Unplaced.items():
            tasks = "1 task" if count == 1 else f"{count} tasks"
            hint = _suggest_privileges(tx, name)
            changeset.errors.append(f"service {name}: {tasks} would find no node: {reason}{hint}")
    return forecasts


def _suggest_privileges(tx: Transaction, service_name: str) -> str:
    """Return the setting that allows a service's privileges, if some node lacks it."""
    service = tx.services.find(name=service_name)
    privileges = list_privileges(service.spec.Labels if service else {})
    if not privileges or all(is_allowed_by(node.description, privileges) for node in tx.nodes):
        return ""
    names = ", ".join(f'"{privilege}"' for privilege in privileges)
    return (
        f'; its node needs `"allow-service-privileges": [{names}]` in daemon.json, and then SIGHUP '
        "for the daemon"
    )


def _iter_outside_writer_errors(changeset: Changeset, placed: Sequence[Task]) -> Iterator[str]:
    """Yield an error for each new task that would wait for a container outside the swarm."""
    tx = changeset.tx
    for task in placed:
        service = tx.services.require(task.service_id)
        consumer = build_consumer(service.spec, changeset.stack, has_auto_claims=True)
        if consumer is None or not list_mounts(service.spec.TaskTemplate):
            continue
        for source in iter_exclusive_sources(tx, service, consumer.in_slot(task.slot)):
            volume = tx.node_volumes.get(node_volume_id(task.node_id, source))
            if volume is not None and volume.writer:
                yield (
                    f"service {service.spec.Name}: its task on {get_node_name(tx, task.node_id)} "
                    f"needs {describe_outside_writer(source, sanitize_line(volume.writer))}"
                )


def list_downtime_hazards(
    changeset: Changeset, forecasts: Mapping[str, TaskForecast], services: Sequence[Service] = ()
) -> Iterator[Hazard]:
    """Yield a hazard for each service whose running tasks all stop before a new one starts.

    services:  the services to consider; by default those of the stack.
    """
    tx = changeset.tx
    services = services or list_services(tx, changeset.stack)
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
        if hazard := find_conversion_hazard(tx, service):
            yield hazard
            continue
        has_clients = receives_traffic(service.spec) or service.id in dependency_ids
        if not has_clients or active_rollout(tx, service.id) is not None:
            continue
        if (explanation := _explain_downtime(changeset, service, forecast)) is not None:
            cause, remedy = explanation
            yield Hazard(
                Kind=HazardKind.DOWNTIME.value,
                Object=f"service {service.spec.Name}",
                Message=f"requests fail until its new task runs: the old one stops first, {cause}",
                Remedy=remedy,
            )


def list_outage_hazards(changeset: Changeset) -> Iterator[Hazard]:
    """Yield a hazard for each service that is already down and is not changed by the deploy."""
    tx = changeset.tx
    changed_ids = {*changeset.pruned_ids, *(watched.id for watched in changeset.watched)}
    for service in list_services(tx, changeset.stack):
        if service.id not in changed_ids and is_down(tx, service, tx.now_ns):
            yield Hazard(
                Kind=HazardKind.DOWNTIME.value,
                Object=f"service {service.spec.Name}",
                Message="it has no healthy task now, and the deploy neither changes it nor waits "
                "for it",
                Remedy="`skep status` shows the cause",
            )


def _iter_down_node_hazards(changeset: Changeset) -> Iterator[Hazard]:
    """Yield a hazard for each node that is down, while tasks of the stack still run there."""
    tx = changeset.tx
    names = {service.id: service.spec.Name for service in list_services(tx, changeset.stack)}
    for node in filter(is_down_but_serving, tx.nodes.scan()):
        targets = filter(is_target, tx.tasks.by(node=node.id))
        if affected := sorted({names[t.service_id] for t in targets if t.service_id in names}):
            yield Hazard(
                Kind=HazardKind.NODE.value,
                Object=f"node {node.display_name}",
                Message=f"it is down, so its tasks of {join_names(affected)} can be neither "
                "checked nor stopped",
                Remedy="start its daemon first; `skep status` shows the cause",
            )


def _explain_downtime(
    changeset: Changeset, service: Service, forecast: TaskForecast
) -> tuple[str, str] | None:
    """Return the cause of a service's downtime and its remedy, or None if there is no downtime."""
    tx, status = changeset.tx, service.update_status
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
        pins_volumes = changeset.rules.pins_volumes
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
    if not reason and not changeset.rules.starts_first:
        remedy = f"deploy with `{changeset.rules.defaults_flag}`, or add {start_first}"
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
