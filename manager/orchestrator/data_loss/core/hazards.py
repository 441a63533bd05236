"""Report services without volume claims that have left data on another node, or could do so.

A *hazard* is one such finding, with a remedy. A *risk* is a hazard where no data has been lost yet.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Final

from manager.inventory.core.locations import has_volume, locate_used_copies
from manager.inventory.core.mounts import has_named_volumes, list_task_mounts
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.data_loss.core.exposure import (
    find_sole_eligible_node,
    is_live,
    list_exposed_mounts,
    list_exposed_volumes,
    list_slot_volume_copies,
)
from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import suggest_defaults_flag
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import may_use_volume
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.monitoring.overview import Finding, FindingLevel

_VOLUME_CLAIMS_SCHEMA: Final = 4


def list_data_hazards(
    state: View | Transaction, services: Sequence[Service], placed_tasks: Iterable[Task] = ()
) -> list[Hazard]:
    """Return the volume hazards of the given services, with actual losses before potential risks.

    placed_tasks:  new tasks, each assigned to the node that the scheduler would choose.
    """
    hazards = [*predict_move_hazards(state, placed_tasks)]
    hazards += filter(None, (find_stranded_data(state, service) for service in services))
    reported = {hazard.Object for hazard in hazards}
    unreported = (service for service in services if f"service {service.spec.Name}" not in reported)
    risks = filter(None, (_find_unpinned_volume_hazard(state, service) for service in unreported))
    return [*hazards, *_iter_shared_volume_hazards(state, services), *risks]


def list_risks(state: View | Transaction, services: Sequence[Service]) -> list[Hazard]:
    """Return only the hazards that could cause data loss in a later drain, failure or deploy."""
    risks = filter(None, (_find_unpinned_volume_hazard(state, service) for service in services))
    return [*_iter_shared_volume_hazards(state, services), *risks]


def list_service_hazards(state: View | Transaction, service: Service) -> list[Hazard]:
    """Return one service's volume hazards, including hazards from sharing its volumes."""
    names = {mount.name for mount in list_exposed_mounts(state, service)}
    sharing = {
        other.id: other
        for name in sorted(names)
        for other in state.services.by(mount=name)
        if _may_share(state, name, service, other)
    }
    sharing_hazards = _iter_shared_volume_hazards(state, sharing.values(), names)
    own_hazard = find_stranded_data(state, service) or _find_unpinned_volume_hazard(state, service)
    return [*filter(None, [own_hazard]), *sharing_hazards]


def predict_move_hazards(
    state: View | Transaction, placed_tasks: Iterable[Task]
) -> Iterator[Hazard]:
    """Yield a hazard for each service whose new task is assigned to a node without its data."""
    moves: dict[str, list[tuple[Task, str, str]]] = {}
    for task in placed_tasks:
        service = state.services.require(task.service_id)
        for name in list_exposed_volumes(state, service, task.api_slot):
            copies = list_slot_volume_copies(state, service, task.slot, name)
            if copies and copies[0].node_id != task.node_id:
                moves.setdefault(service.id, []).append((task, name, copies[0].node_id))
    for service_id, moved in moves.items():
        task, _, old_node_id = min(moved, key=lambda move: move[0].slot)
        names = [name for other, name, _ in moved if other is task]
        has_copy = any(has_volume(state, task.node_id, name) for name in names)
        volume = "another copy of the volume" if has_copy else "an empty volume"
        message = (
            f"{task.slot_name} will start on {get_node_name(state, task.node_id)} with {volume} "
            f"{join_names(names)}: its data stays on {get_node_name(state, old_node_id)}"
        )
        if other_count := len({other.slot for other, _, _ in moved}) - 1:
            message += f", and {other_count} more of its tasks will leave theirs"
        yield build_hazard(state, state.services.require(service_id), message, old_node_id)


def predict_idle_service_hazards(
    state: View | Transaction, node_tasks: Iterable[Task]
) -> Iterator[Hazard]:
    """Yield a hazard for each job or stopped service whose data is on one of the drained nodes.

    node_tasks:  the tasks on the drained nodes. Only those that have ended are considered.
    """
    by_service = {task.service_id: task for task in node_tasks if task.ended_ns}
    for service_id, task in by_service.items():
        service = state.services.get(service_id)
        names = list_exposed_volumes(state, service, task.api_slot) if service else []
        if service is None or not names or any(map(is_live, state.tasks.by(service=service_id))):
            continue
        copies = list_slot_volume_copies(state, service, task.slot, names[0])
        if (
            copies
            and copies[0].node_id == task.node_id
            and find_sole_eligible_node(state, service) != ""
        ):
            message = (
                f"its next task will start on another node, with an empty volume {names[0]}: its "
                f"data stays on {get_node_name(state, task.node_id)}"
            )
            yield build_hazard(state, service, message, task.node_id)


def find_stranded_data(state: View | Transaction, service: Service) -> Hazard | None:
    """Return a hazard if a running task's slot has left an unused volume copy on another node."""
    names = list_exposed_volumes(state, service)
    if not names:
        return None
    is_per_slot = names != list_exposed_volumes(state, service, 2)
    running = (task for task in state.tasks.by(service=service.id) if is_live(task))
    for task in sorted((task for task in running if task.running_ns), key=lambda task: task.slot):
        for name in list_exposed_volumes(state, service, task.api_slot) if is_per_slot else names:
            others = [
                get_node_name(state, copy.node_id)
                for copy in list_slot_volume_copies(state, service, task.slot, name)
                if copy.node_id != task.node_id and not _is_in_use(state, copy.node_id, name, task)
            ]
            if others:
                here = get_node_name(state, task.node_id)
                return Hazard(
                    Kind=HazardKind.DATA,
                    Object=f"service {service.spec.Name}",
                    Message=f"data was left behind: {task.slot_name} runs on {here}, and another "
                    f"copy of its volume {name} stays on {join_names(others)}",
                    Remedy=f"`{format_adopt_command(service, others[0])}` returns to that copy; or "
                    f"remove it there with `docker volume rm {name}`",
                )
    return None


def build_hazard(
    state: View | Transaction, service: Service, message: str, node_id: str = ""
) -> Hazard:
    """Return a data hazard whose remedy explains how to keep the service on the data's node."""
    node_name = get_node_name(state, node_id) if node_id else ""
    if state.schema < _VOLUME_CLAIMS_SCHEMA:
        remedy = f"add the constraint `node.hostname=={node_name or 'NODE'}`"
    else:
        remedy = f"keep the service with its data: `{format_adopt_command(service, node_name)}`"
        if get_owner(service):
            remedy += f", or deploy its stack with `{suggest_defaults_flag(state)}`"
    return Hazard(
        Kind=HazardKind.DATA, Object=f"service {service.spec.Name}", Message=message, Remedy=remedy
    )


def format_adopt_command(service: Service, node_name: str = "") -> str:
    """Return the command that creates claims for a service's volumes."""
    return f"skep volume adopt {service.spec.Name} {node_name}".rstrip()


def check_stranded_data(view: View) -> Iterator[Finding]:
    """Report the services that have left a copy of their volume on another node."""
    for service in _list_services_with_volumes(view):
        if (hazard := find_stranded_data(view, service)) is not None:
            yield FindingSubject("service", service.spec.Name).report(
                FindingLevel.WARNING,
                "data-left-behind",
                f"{hazard.Message}: adopt the right copy, or remove the other",
                format_adopt_command(service, "NODE"),
            )


def list_cluster_risks(view: View) -> list[Hazard]:
    """Return the cluster's risks, which are not reported as problems since no data is lost yet."""
    return list_risks(view, _list_services_with_volumes(view))


def _is_in_use(state: View | Transaction, node_id: str, name: str, task: Task) -> bool:
    """Return whether a volume copy is used by another service, or by a task that has not ended."""
    return any(
        (other.service_id != task.service_id or not other.ended_ns)
        and any(mount.name == name for mount in list_task_mounts(other))
        for other in state.unfiltered.tasks.by(node=node_id)
    )


def _find_unpinned_volume_hazard(state: View | Transaction, service: Service) -> Hazard | None:
    names = list_exposed_volumes(state, service)
    if not names or find_sole_eligible_node(state, service) is not None:
        return None
    message = f"nothing ties it to the node of its volume {join_names(names)}: "
    if get_replicas(service.spec) > 1 and names == list_exposed_volumes(state, service, 2):
        message += "its replicas have a separate copy on each of their nodes"
    else:
        message += "after a drain or the loss of that node, it starts with an empty volume"
    return build_hazard(state, service, message)


def _iter_shared_volume_hazards(
    state: View | Transaction, services: Iterable[Service], names: Collection[str] | None = None
) -> Iterator[Hazard]:
    """Yield a hazard for each local volume shared by services that may run on different nodes.

    names:  the volumes to check; by default all.
    """
    consumers: dict[str, dict[str, Service]] = {}
    writers: dict[str, Service] = {}
    for service in services:
        for mount in list_exposed_mounts(state, service):
            consumers.setdefault(mount.name, {})[service.spec.Name] = service
            if mount.is_writable and (names is None or mount.name in names):
                writers.setdefault(mount.name, service)
    for name, writer in writers.items():
        sharing = {
            key: s for key, s in consumers[name].items() if _may_share(state, name, writer, s)
        }
        if len(sharing) < 2:
            continue
        sole_node_ids = {find_sole_eligible_node(state, service) for service in sharing.values()}
        if None in sole_node_ids or len(sole_node_ids) > 1:
            message = _describe_shared_volume(state, name, [*sharing.values()])
            yield build_hazard(state, writer, message)


def _may_share(state: View | Transaction, name: str, first: Service, second: Service) -> bool:
    """Return False for the services of two scopes that each have their own volume of a name."""
    stack, other = get_owner(first), get_owner(second)
    return may_use_volume(state, stack, name, other) or may_use_volume(state, other, name, stack)


def _describe_shared_volume(
    state: View | Transaction, name: str, services: Sequence[Service]
) -> str:
    tasks = (task for s in services for task in state.tasks.by(service=s.id) if is_live(task))
    nodes = [get_node_name(state, copy.node_id) for copy in locate_used_copies(state, name, tasks)]
    where = f"run on {join_names(nodes)}" if len(nodes) > 1 else "may run on different nodes"
    return (
        f"{join_names([service.spec.Name for service in services])} share the volume {name}, "
        f"but {where}: each node has its own copy"
    )


def _list_services_with_volumes(view: View) -> list[Service]:
    services = (s for s in view.services.scan() if has_named_volumes(s.spec.TaskTemplate))
    return sorted(services, key=lambda service: service.spec.Name)
