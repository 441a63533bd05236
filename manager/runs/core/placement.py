"""Choose the slot and the node of a one-off task, so that it mounts its service's data.

A *claim* records which node holds a slot's volumes. For volumes without a claim, the node is
inferred from the service's earlier tasks and from the nodes that have a volume of that name.
"""

from __future__ import annotations

from msgspec import Struct, field

from manager.inventory.core.locations import locate_volume
from manager.inventory.core.mounts import VolumeMount, list_service_mounts
from manager.orchestrator.claims.core.consumers import get_service_consumer
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.placement import Pin, explain_split, find_pin
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.slots import is_global
from manager.scheduler.core.place import NO_NODE
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import SourceExpander, list_mounts
from manager.state.queries.node_status import is_schedulable, is_up
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState

_STARTED_STATES = (TaskState.STARTING, TaskState.RUNNING, TaskState.COMPLETE, TaskState.FAILED)


class TaskLocation(Struct, frozen=True):
    """Where a task runs: its API slot number, node ("" for any), and labels for claimed volumes."""

    slot: int = 0
    node_id: str = ""
    labels: dict[str, str] = field(default_factory=dict)


def choose_location(tx: Transaction, service: Service, suffix: str) -> TaskLocation:
    """Return where a one-off task runs. `suffix` is the slot or node in `SERVICE.SUFFIX`, or "".

    Errors:  InvalidArgument for a wrong or missing slot; Conflict if the data is unreachable.
    """
    tasks = tx.tasks.by(service=service.id)
    is_slot = suffix.isascii() and suffix.isdecimal() and not is_global(service)
    named_node = _find_node(tx, service, suffix) if suffix and not is_slot else None
    slot_text = suffix if is_slot else ""
    slot = None if is_global(service) else _choose_slot(tx, service, slot_text, tasks)
    started_tasks = [task for task in tasks if _has_started(task) and slot in (None, task.api_slot)]
    started_tasks.sort(key=lambda task: _task_sort_key(tx, task))
    if slot is None:
        slot = (
            started_tasks[0].api_slot
            if started_tasks
            else int(service.spec.Mode.Replicated is not None)
        )
    location = _locate_claimed_data(tx, service, slot)
    if named_node is not None:
        _check_node_has_data(tx, service, slot, named_node, location, started_tasks)
        location = location or TaskLocation(slot, named_node.id)
    location = location or _locate_unclaimed_data(tx, service, slot, started_tasks)
    if location is not None:
        return _require_active_node(tx, service, location)
    for task in started_tasks:
        node = tx.nodes.get(task.node_id)
        if node is not None and is_schedulable(node) and meets_constraints(service, node):
            return TaskLocation(task.api_slot, node.id)
    return TaskLocation(slot)


def _locate_claimed_data(tx: Transaction, service: Service, slot: int) -> TaskLocation | None:
    """Locate a slot's claimed volumes, if any. Errors: Conflict if they are on several nodes."""
    consumer = get_service_consumer(tx, service)
    pin = Pin() if consumer is None else find_pin(tx, consumer.in_slot(slot))
    if not pin.claims:
        return None
    if claim := next((claim for claim in pin.claims if claim.has_unready_copy), None):
        raise Conflict(f"the data copy in {claim.name} is not ready: wait for the stack's deploy")
    if pin.node_id == NO_NODE:
        raise Conflict(f"service {service.spec.Name} {explain_split(tx, pin.claims)}")
    volumes = dict.fromkeys(volume for claim in pin.claims for volume in claim.volumes)
    return TaskLocation(slot, pin.node_id, {CLAIMED_VOLUMES_LABEL: ",".join(volumes)})


def _locate_unclaimed_data(
    tx: Transaction, service: Service, slot: int, started_tasks: list[Task]
) -> TaskLocation | None:
    """Locate the service's unclaimed volumes or writable bind mounts; None if any node will do.

    Errors:  Conflict if a volume exists on several nodes, and it is unknown which copy is in use.
    """
    volumes = _list_node_volumes(service, slot)
    if (
        started_tasks
        and _is_running(tx, started_tasks[0])
        and (volumes or _has_writable_bind_mount(service))
    ):
        return TaskLocation(slot, started_tasks[0].node_id)
    for volume in volumes:
        copies = locate_volume(tx, get_owner(service), volume.name, started_tasks)
        if len(copies) > 1 and not copies[0].used_ns and copies[0].is_local:
            names = sorted(tx.nodes.require(copy.node_id).display_name for copy in copies)
            raise Conflict(
                f"the nodes {', '.join(names[:10])} each have a volume {volume.name}, and no task "
                f"shows which one has the data: name the node, as in {service.spec.Name}.{names[0]}"
            )
        if copies and (copies[0].is_local or is_up(tx.nodes.get(copies[0].node_id))):
            return TaskLocation(slot, copies[0].node_id)
    if started_tasks and (
        _has_writable_bind_mount(service) or (volumes and started_tasks[0].node_id not in tx.nodes)
    ):
        return TaskLocation(slot, started_tasks[0].node_id)
    return None


def _check_node_has_data(
    tx: Transaction,
    service: Service,
    slot: int,
    node: Node,
    claimed: TaskLocation | None,
    started_tasks: list[Task],
) -> None:
    """Reject a node on which the task would get an empty volume. Errors: Conflict."""
    if claimed is not None and claimed.node_id != node.id:
        raise Conflict(f"the data of service {service.spec.Name} is not on {node.display_name}")
    for volume in _list_node_volumes(service, slot):
        node_ids = {
            copy.node_id
            for copy in locate_volume(tx, get_owner(service), volume.name, started_tasks)
        }
        if node_ids and node.id not in node_ids:
            raise Conflict(f"node {node.display_name} does not have the volume {volume.name}")


def _choose_slot(tx: Transaction, service: Service, text: str, tasks: list[Task]) -> int | None:
    """Return the slot whose volumes the task needs; None if any slot will do."""
    name, job = service.spec.Name, service.spec.Mode.ReplicatedJob
    slots = {task.api_slot for task in tasks if task.desired_state <= TaskState.COMPLETE}
    if job is not None:
        slots = set(range(min(job.TotalCompletions or job.MaxConcurrent or 1, 10_000)))
    elif is_stateful(service.spec) and (text or not slots):
        slots |= {claim.slot for claim in tx.claims.by(service=name)}
    slots = slots or set(range(1, min(get_replicas(service.spec), 10_000) + 1))
    if text:
        if int(text[:10]) not in (slots or {1}):
            raise InvalidArgument(
                f"service {name} has no slot {text[:20]}: see `skep service ps {name}`"
            )
        return int(text[:10])
    expander = SourceExpander(name, service.spec.Labels, service.id)
    has_slot_data = is_stateful(service.spec) or any(
        expander.is_per_slot(mount.Source or "") for mount in list_mounts(service.spec.TaskTemplate)
    )
    if has_slot_data and len(slots) > 1:
        raise InvalidArgument(
            f"each slot of service {name} has its own volumes: name one, as in {name}.{min(slots)}"
        )
    return min(slots, default=None) if has_slot_data else None


def _find_node(tx: Transaction, service: Service, ref: str) -> Node:
    named = tx.nodes.by(name=ref)
    node = tx.nodes.get(ref) or (named[0] if len(named) == 1 else None)
    if node is None:
        raise InvalidArgument(
            f"{ref[:64]} is neither a slot of service {service.spec.Name} nor the name of one node"
        )
    return node


def _list_node_volumes(service: Service, slot: int) -> list[VolumeMount]:
    """Return the volumes that may differ between nodes, the writable ones first."""
    mounts = list_service_mounts(service, slot)
    node_volumes = (m for m in mounts if m.storage in (VolumeStorage.LOCAL, VolumeStorage.PLUGIN))
    return sorted(node_volumes, key=lambda mount: not mount.is_writable)


def _has_writable_bind_mount(service: Service) -> bool:
    """Return whether a service has a writable bind mount."""
    mounts = list_mounts(service.spec.TaskTemplate)
    return any(mount.Type in ("bind", "") and not mount.ReadOnly for mount in mounts)


def _has_started(task: Task) -> bool:
    """Return whether a task's container was started, and so may have written data."""
    was_started = task.running_ns or task.status.State in _STARTED_STATES
    return task.status.ContainerStatus is not None and bool(was_started)


def _is_running(tx: Transaction, task: Task) -> bool:
    is_live = task.status.State <= TaskState.RUNNING and task.desired_state <= TaskState.COMPLETE
    return is_live and is_up(tx.nodes.get(task.node_id))


def _task_sort_key(tx: Transaction, task: Task) -> tuple[int, int, int]:
    """Return a sort key: running tasks by slot, oldest first; then other tasks, newest first."""
    if _is_running(tx, task):
        return 0, task.slot, task.meta.created_ns
    return 1, 0, -task.meta.created_ns


def _require_active_node(tx: Transaction, service: Service, location: TaskLocation) -> TaskLocation:
    """Return `location` unchanged if its node accepts tasks. Errors: Conflict."""
    node = tx.nodes.get(location.node_id)
    if node is None:
        name, problem = location.node_id, "has left the swarm"
    elif not is_up(node):
        name, problem = node.display_name, "is down"
    elif node.spec.Availability != NodeAvailability.ACTIVE:
        name = node.display_name
        problem = (
            f"has the availability {node.spec.Availability}: "
            f"use `docker node update --availability active {name}`"
        )
    else:
        return location
    raise Conflict(f"the data of service {service.spec.Name} is on node {name}, which {problem}")
