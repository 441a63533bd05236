"""Constraint enforcer: reject tasks on nodes that no longer meet their constraints."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from manager.orchestrator.core.actions import RejectTask
from manager.orchestrator.core.updater import is_updating
from manager.scheduler.core.constraint import is_met, parse_constraints
from manager.scheduler.core.resources import NO_RESERVATION, AvailableResources, get_reservation
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_schedulable
from manager.state.queries.replication import is_group_task
from manager.state.queries.task_state import is_active_on_node
from skep.api.labels.host_access import is_allowed_by, list_privileges
from skep.api.labels.tasks import get_min_wire_version
from skep.api.types.tasks import Placement, TaskState
from skep.api.wire_version import supported_version

CONSTRAINTS_NOT_MET = "assigned node no longer meets constraints"
AGENT_TOO_OLD = "assigned node runs an older version of Skep, which cannot read this task"
PRIVILEGES_WITHDRAWN = "assigned node no longer allows the privileges of this task"
_NO_PLACEMENT = Placement()


def enforce_constraints(
    node: Node, tasks: Iterable[Task], get_service: Callable[[str], Service | None]
) -> list[RejectTask]:
    """Reject each task whose constraints or resource reservations the node no longer meets.

    Also rejects tasks that a downgraded agent cannot decode, or whose privileges the node no longer
    allows. The service's current constraints apply. If resources are insufficient, the oldest tasks
    keep their reservations. A paused node keeps its tasks; down and drained nodes are handled by
    restart.py and global_.py, and misplaced members of replication groups by groups/.
    """
    if not is_schedulable(node):
        return []
    available = AvailableResources(node.description.Resources)
    rejected = []
    for task in sorted(tasks, key=lambda task: (task.meta.created_ns, task.id)):
        if not is_active_on_node(task):
            continue
        if get_min_wire_version(task.spec, task.service_labels) > supported_version(
            node.description
        ):
            rejected.append(RejectTask(task.id, AGENT_TOO_OLD))
            continue
        if not is_allowed_by(node.description, list_privileges(task.service_labels)):
            rejected.append(RejectTask(task.id, PRIVILEGES_WITHDRAWN))
            continue
        service = get_service(task.service_id)
        # A waiting replacement may reuse its old task's reservation, so do not count it twice.
        is_waiting = task.replaced_task_id and task.desired_state is TaskState.READY
        reservation = NO_RESERVATION if is_waiting else get_reservation(task.spec)
        if _meets_constraints(node, task, service) and available.can_fit(reservation):
            available.claim(reservation)
        elif not is_group_task(task):
            rejected.append(RejectTask(task.id, CONSTRAINTS_NOT_MET))
    return rejected


def _meets_constraints(node: Node, task: Task, service: Service | None) -> bool:
    """Return whether a task may stay. During an update, its old constraints are accepted too."""
    specs = [task.spec] if service is None else [service.spec.TaskTemplate]
    if service is not None and task.slot and is_updating(service):
        specs.append(task.spec)
    placements = (spec.Placement or _NO_PLACEMENT for spec in specs)
    return any(is_met(parse_constraints(placement.Constraints), node) for placement in placements)
