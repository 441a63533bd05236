"""Run the scheduler on a change, and check where its tasks would go."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import VolumeConsumer, build_consumer
from manager.orchestrator.claims.core.groups import (
    describe_architecture,
    explain_stale_data,
    list_free_nodes,
    list_homes,
    needs_own_node,
)
from manager.orchestrator.claims.core.writers import build_slot
from manager.orchestrator.core.overlap import iter_exclusive_sources
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.data_loss.core.hazards import list_data_hazards
from manager.stacks.checks.comparison import Comparison, Forecast
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.remarks import Remark
from manager.stacks.core.scheduling_dry_run import forecast_tasks
from manager.stacks.progress.restores import AwaitedDump, find_awaited_dump, list_awaited_dumps
from manager.stacks.rules import StackRules
from manager.state.core.transaction import Transaction
from manager.state.objects.node import node_volume_id
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import get_node_name
from manager.state.queries.stacks import list_services
from manager.state.queries.task_state import is_active
from skep.api.labels.host_access import is_allowed_by, list_privileges
from skep.api.types.data.claims import describe_outside_writer
from skep.api.types.deploys.stacks import TaskForecast
from skep.process.printable import sanitize_line


def forecast_changes(changeset: Changeset) -> Forecast:
    """Return the effect of a change on the tasks of each service."""
    tx, placed = changeset.tx, list[Task]()
    services = [tx.services.require(watched.id) for watched in changeset.watched]
    tasks = forecast_tasks(tx, services, placed.append)
    dumps = list_awaited_dumps(tx, changeset.created_ids, tx.now_ns)
    for service in services:
        if _find_obstacle(tx, changeset.rules, dumps, service):  # it is the better explanation
            tasks[service.spec.Name] = replace(tasks[service.spec.Name], Unplaced={})
    for service in filter(None, map(tx.services.get, changeset.pruned_ids)):
        active_count = sum(map(is_active, tx.tasks.by(service=service.id)))
        tasks[service.spec.Name] = TaskForecast(Stopped=active_count)
    if changeset.rules.pins_volumes:
        return Forecast(tasks, [*_iter_outside_writer_errors(changeset, placed)])
    kept = [s for s in list_services(tx, changeset.stack) if s.id not in changeset.pruned_ids]
    return Forecast(tasks, [*map(Remark.from_hazard, list_data_hazards(tx, kept, placed))])


def check_tasks(comparison: Comparison) -> Iterator[Remark]:
    """Yield an error for each service whose tasks would find no node, and the other findings."""
    tx = comparison.tx
    yield from comparison.forecast.remarks
    dumps = list_awaited_dumps(tx, comparison.created_ids, tx.now_ns)
    yield from filter(
        None, (_find_obstacle(tx, comparison.rules, dumps, s) for s in comparison.watched)
    )
    for name, forecast in comparison.forecast.tasks.items():
        for reason, count in forecast.Unplaced.items():
            tasks = "1 task" if count == 1 else f"{count} tasks"
            hint = _suggest_privileges(tx, name)
            yield Remark.error(f"service {name}", f"{tasks} would find no node: {reason}{hint}")


def _find_obstacle(
    tx: Transaction, rules: StackRules, dumps: Sequence[AwaitedDump], service: Service
) -> Remark | None:
    subject = f"service {service.spec.Name}"
    if (dump := find_awaited_dump(tx, dumps, service)) is not None:
        return Remark.warning(subject, dump.reason)
    refusal = _explain_group_refusal(tx, rules, service)
    return Remark.error(subject, refusal) if refusal else None


def _explain_group_refusal(tx: Transaction, rules: StackRules, service: Service) -> str:
    """Return why a changed service cannot run as a group, or in place of one; "" if it can."""
    slot = build_slot(service, 1, rules.defaults)
    if slot is None or not slot.mounts or not get_replicas(service.spec):
        return ""
    if needs_own_node(service.spec):
        return _explain_missing_nodes(tx, slot)
    return explain_stale_data(tx, slot)


def _explain_missing_nodes(tx: Transaction, slot: VolumeConsumer) -> str:
    node_ids = list_homes(tx, slot) | {node.id for node in list_free_nodes(tx, slot)}
    if len(node_ids) >= (count := get_replicas(slot.spec)):
        return ""
    names = " and ".join(sorted(get_node_name(tx, node_id) for node_id in node_ids))
    return (
        f"failover needs {count} nodes, one for each member, so that a majority survives the loss "
        f"of any node; but {f'only {names}' if names else 'no node'} can run a member"
        f"{describe_architecture(tx, slot)}. A node must be ready and active, run Skep 0.5.0 or "
        "later, and meet the service's constraints and scope: add or activate nodes, or deploy "
        "without failover"
    )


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


def _iter_outside_writer_errors(changeset: Changeset, placed: Sequence[Task]) -> Iterator[Remark]:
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
                yield Remark.error(
                    f"service {service.spec.Name}",
                    f"its task on {get_node_name(tx, task.node_id)} "
                    f"needs {describe_outside_writer(source, sanitize_line(volume.writer))}",
                )
