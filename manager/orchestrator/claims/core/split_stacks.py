"""Find the tasks with `skep.same-node` that run apart from the rest of their stack.

That happens after a move or a restore of the stack's data, and after a drain that was cancelled.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.claims.core.consumers import State, get_task_consumer
from manager.orchestrator.claims.core.node_choice import (
    iter_nodes_with_capacity,
    list_suitable_nodes,
)
from manager.orchestrator.claims.core.placement import find_pin
from manager.orchestrator.claims.core.same_node import (
    LEAVE_HINT,
    find_member_node,
    is_member,
    iter_member_tasks,
    list_followed_members,
    list_members,
)
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.updater import is_updating
from manager.orchestrator.drain.core.budget import get_budget
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name, is_schedulable, is_up, may_keep_tasks
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.tasks import TaskState


def list_member_stacks(state: State) -> list[str]:
    """Return the stacks that have a service with the label."""
    return sorted({get_owner(s) for s in state.services.scan() if is_member(s.spec)} - {""})


def list_movable_tasks(state: State, stack: str) -> list[Task]:
    """Return the tasks to stop, because their replacements can start on the stack's node."""
    node_id, tasks = _find_distant_tasks(state, stack)
    node = state.nodes.get(node_id)
    if not tasks or node is None or not is_schedulable(node):
        return []
    members = list_members(state, stack)
    nodes = [other for other in list_suitable_nodes(state, members) if other.id == node_id]
    has_room = next(iter_nodes_with_capacity(state, members, nodes), None) is not None
    movable = [task for task in tasks if has_room and _may_follow(state, task)]
    services = map(state.services.require, dict.fromkeys(task.service_id for task in movable))
    return [task for service in services for task in _limit_to_budget(state, service, movable)]


def check_split_stacks(view: View) -> Iterator[Finding]:
    """Report each service that runs apart from the rest of its stack."""
    for stack in list_member_stacks(view):
        node_id, tasks = _find_distant_tasks(view, stack)
        home = get_node_name(view, node_id)
        for name, task in {task.service_name: task for task in tasks}.items():
            message = (
                f"it runs on {get_node_name(view, task.node_id)}, but its stack belongs on "
                f"{home}, and Docker's socket shows only one node's containers: move its data "
                f"with `skep volume move VOLUME {home}`, or make that node eligible for it; or "
                f"{LEAVE_HINT}"
            )
            subject = FindingSubject("service", name)
            yield subject.report(FindingLevel.WARNING, "split-stack", message, "skep volume homes")


def _find_distant_tasks(state: State, stack: str) -> tuple[str, list[Task]]:
    """Return the stack's node, and the tasks elsewhere that no drain or update will replace."""
    members = list_members(state, stack)
    node_id = find_member_node(state, members)
    return node_id, [
        task
        for task in iter_member_tasks(state, members)
        if node_id not in ("", task.node_id)
        and task.job_iteration is None
        and may_keep_tasks(state.nodes.get(task.node_id))
        and not is_updating(state.services.require(task.service_id))
    ]


def _may_follow(state: State, task: Task) -> bool:
    slot = get_task_consumer(state, task)
    is_pinned = slot is not None and find_pin(state, slot).node_id
    return not is_pinned and bool(list_followed_members(state, task))


def _limit_to_budget(state: State, service: Service, movable: list[Task]) -> list[Task]:
    """Return a service's tasks that `skep.max-unavailable` lets stop. A budget of 0 counts as 1."""
    tasks = [task for task in movable if task.service_id == service.id]
    if (budget := get_budget(service.spec)) is None:
        return tasks
    available = {
        task.id: task.slot
        for task in state.tasks.by(service=service.id)
        if task.slot and task.one_off is None and task.desired_state is TaskState.RUNNING
        if is_healthy(task) and is_up(state.nodes.get(task.node_id))
    }
    unavailable_count = max(get_replicas(service.spec) - len({*available.values()}), 0)
    stop_count = max(max(budget, 1) - unavailable_count, 0)
    serving = [task for task in tasks if task.id in available]
    return [*(task for task in tasks if task.id not in available), *serving[:stop_count]]
