"""Group a stored service's tasks by slot (replica), for code that reports on its progress."""

from __future__ import annotations

from collections.abc import Collection

from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.scheduler.core.scopes import restrict_nodes
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState


def is_global(service: Service) -> bool:
    """Return whether a service or job has one task on each node."""
    return service.spec.Mode.Global is not None or service.spec.Mode.GlobalJob is not None


def list_eligible_node_ids(view: View | Transaction, service: Service) -> list[str]:
    """Return the ids of the nodes that are eligible to run a global service.

    This includes nodes that have not yet reconnected after a leader change.
    """
    return [
        node.id
        for node in restrict_nodes(view, service, view.nodes)
        if is_up(node)
        and node.spec.Availability == NodeAvailability.ACTIVE
        and meets_constraints(service, node)
    ]


def group_slot_histories(
    view: View | Transaction,
    service: Service,
    node_ids: Collection[str] | None,
    candidates: Collection[Task] | None = None,
) -> dict[SlotKey, list[Task]]:
    """Group a service's tasks by slot, oldest first, skipping tasks marked for removal.

    Tasks from earlier runs of a job are also skipped. If `node_ids` is not None, only tasks on
    those nodes are included. If given, `candidates` replaces the service's stored tasks.
    """
    iteration = None if service.job is None else service.job.iteration
    histories: dict[SlotKey, list[Task]] = {}
    tasks = view.tasks.by(service=service.id) if candidates is None else candidates
    for task in sorted(tasks, key=lambda task: task.meta.created_ns):
        is_eligible = node_ids is None or task.node_id in node_ids
        is_kept = task.desired_state < TaskState.REMOVE and task.job_iteration == iteration
        if is_eligible and is_kept:
            histories.setdefault(get_slot_key(task), []).append(task)
    return histories
