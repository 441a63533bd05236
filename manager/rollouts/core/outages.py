"""Find out when a stack's other services were last unavailable, as during a drain of a database.

A service may fail only because it needs one of them, so such failures are not the release's fault.
Most dependencies are undeclared, so every service of the stack counts as one.
"""

from __future__ import annotations

from collections.abc import Sequence

from manager.orchestrator.core.database_passwords import is_locked_out, list_databases
from manager.orchestrator.core.failures import died_with_node
from manager.rollouts.core.changes import split_canary_and_stable
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_disconnected, is_unreachable, is_up
from manager.state.queries.stacks import list_services
from manager.state.queries.targets import is_target
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS


def find_outage_end_ns(
    view: View | Transaction, revision: StackRevision, service: Service, now_ns: int
) -> int:
    """Return since when the stack's services other than `service` have all been available.

    The result is `now_ns` during an outage. Outages that began before the deploy do not count, nor
    do crash loops: either would excuse every failure. In a watch period, the gap in which a rotated
    password locks any service out of its database counts too.
    """
    start_ns, ends_ns = revision.meta.created_ns, [0]
    for other in list_services(view, revision.stack):
        if revision.is_watched and other.job is None:
            ends_ns.append(_find_lockout_end_ns(view, other, now_ns))
        tasks = view.tasks.by(service=other.id) if other.id != service.id else []
        if not tasks or _keeps_exiting(tasks, start_ns):
            continue
        if other.job is None:
            ends_ns.append(_find_available_ns(view, tasks, start_ns, now_ns))
        elif other.job.started_ns >= start_ns and not SCHEDULE.is_set(other.spec.Labels):
            run = [task for task in tasks if task.job_iteration == other.job.iteration]
            ends_ns += [task.ended_ns or now_ns for task in run]
    return max(ends_ns)


def find_disruption_end_ns(
    view: View | Transaction, revision: StackRevision, service: Service, now_ns: int
) -> int:
    """Return since when a service has served, without a loss, return or drain of its nodes."""
    tasks = view.tasks.by(service=service.id)
    if any(_is_lost(view, task, now_ns - MINUTE_NS) for task in tasks):
        return now_ns
    nodes = filter(None, map(view.nodes.get, {task.node_id for task in tasks}))
    available_ns = _find_available_ns(view, tasks, revision.meta.created_ns, now_ns)
    return max([available_ns, *(node.meta.updated_ns for node in nodes)])


def list_locked_out_canaries(view: View, service: Service) -> list[Task]:
    """Return the canary tasks that a rotation has locked out, and replaces with working ones."""
    if not list_databases(view, service) or is_locked_out(view, service, service.spec.TaskTemplate):
        return []
    return split_canary_and_stable(view, service, _list_locked_out_tasks(view, service))[0]


def _find_lockout_end_ns(view: View | Transaction, service: Service, now_ns: int) -> int:
    tasks = _list_locked_out_tasks(view, service)
    return max((task.ended_ns or now_ns for task in tasks), default=0)


def _list_locked_out_tasks(view: View | Transaction, service: Service) -> list[Task]:
    """Return the tasks that have run with a password that their database has since replaced."""
    tasks = [task for task in view.tasks.by(service=service.id) if task.running_ns]
    specs = {task.spec_version: task.spec for task in tasks}
    versions = {version for version, spec in specs.items() if is_locked_out(view, service, spec)}
    return [task for task in tasks if task.spec_version in versions]


def _keeps_exiting(tasks: Sequence[Task], start_ns: int) -> bool:
    exited_slots = [
        task.slot or task.node_id
        for task in tasks
        if task.status.State in (TaskState.FAILED, TaskState.COMPLETE)
        and task.ended_ns >= start_ns
        and not died_with_node(task)
    ]
    return len({*exited_slots}) < len(exited_slots) or any(
        task.crashes and task.crashes.count > 1 and task.crashes.last_ns >= start_ns
        for task in tasks
    )


def _find_available_ns(
    view: View | Transaction, tasks: Sequence[Task], start_ns: int, now_ns: int
) -> int:
    """Return since when one of a service's tasks has served without interruption."""
    serving_ns = [
        # A task with data keeps running while its node is away, so only the node shows the return.
        max(task.running_ns, node.meta.updated_ns)
        for task in tasks
        if is_target(task) and (node := view.nodes.get(task.node_id)) and _is_reachable(node)
    ]
    if serving_ns:
        return min(serving_ns)
    has_run = any(task.running_ns for task in tasks)
    is_starting = any(
        task.meta.created_ns >= start_ns
        and task.status.State < TaskState.RUNNING
        # Without a predecessor, a task in READY waits for `skep.depends_on`, maybe for the canary.
        and (task.desired_state is TaskState.RUNNING or has_run)
        and task.desired_state <= TaskState.RUNNING
        for task in tasks
    )
    return now_ns if is_starting or any(_is_lost(view, t, start_ns) for t in tasks) else 0


def _is_lost(view: View | Transaction, task: Task, since_ns: int) -> bool:
    node = view.nodes.get(task.node_id)
    return (
        task.status.State is TaskState.RUNNING
        and node is not None
        and not _is_reachable(node)
        and node.meta.updated_ns >= since_ns
    )


def _is_reachable(node: Node) -> bool:
    return is_up(node) and not is_disconnected(node) and not is_unreachable(node)
