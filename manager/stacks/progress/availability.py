"""Find the services of a stack that are down, whether or not a deploy has changed them.

A server that has exited with code 0 is down, and a completed one-shot command is not. Both have the
label `skep.may-exit`, and neither is restarted. However, `skep status` reports an exited server,
and the next deploy starts it again, as `docker compose up` does.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.orchestrator.core.completion import has_completed
from manager.orchestrator.core.crash_loops import CRASH_LOOP_EXITS, EARLY_EXIT_NS
from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.dependencies import list_dependencies_on
from manager.orchestrator.core.wanted_slots import count_wanted_tasks, group_slots
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import may_get_traffic
from manager.state.queries.stacks import list_revisions
from manager.state.queries.targets import is_target
from skep.api.labels.table.services import MAY_EXIT, Condition
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import RestartCondition
from skep.process.times import MINUTE_NS

_LONG_RUN_NS: Final = 5 * MINUTE_NS


def is_down(state: View | Transaction, service: Service, now_ns: int) -> bool:
    """Return whether a service needs a healthy task, and has none outside a crash loop."""
    if service.job is not None or not count_wanted_tasks(state, service):
        return False
    if not all(_is_between_crashes(task, now_ns) for task in iter_serving_tasks(state, service)):
        return False
    has_completed = bool(list_completed_tasks(state, service, now_ns))
    return not has_completed or has_exited_server(state, service, now_ns)


def iter_serving_tasks(state: View | Transaction, service: Service) -> Iterator[Task]:
    """Yield the tasks that get traffic."""
    # A task on a lost node keeps its last reported state.
    targets = filter(is_target, state.tasks.by(service=service.id))
    return (task for task in targets if may_get_traffic(state.unfiltered.nodes.get(task.node_id)))


def _is_between_crashes(task: Task, now_ns: int) -> bool:
    is_looping = task.consecutive_early_exits >= CRASH_LOOP_EXITS
    return is_looping and now_ns - task.running_ns < EARLY_EXIT_NS


def list_completed_tasks(view: View | Transaction, service: Service, now_ns: int) -> list[Task]:
    """Return the last task of each slot whose tasks exited with code 0 and were not restarted."""
    if service.job is not None or not MAY_EXIT.read(service.spec.Labels):
        return []
    slots = group_slots(view, service, now_ns).values()
    return [tasks[-1] for tasks in slots if all(map(has_completed, tasks))]


def has_exited_server(view: View | Transaction, service: Service, now_ns: int) -> bool:
    """Return whether any slot of a service is down because its server exited with code 0."""
    tasks = list_completed_tasks(view, service, now_ns)
    return any(is_exited_server(view, service, task) for task in tasks)


def has_run_as_server(task: Task) -> bool:
    """Return whether an ended task ran for long, and would have been restarted after a failure."""
    is_long = task.running_ns > 0 and task.ended_ns - task.running_ns >= _LONG_RUN_NS
    return is_long and restart_policy(task.spec).condition is not RestartCondition.NONE


def is_exited_server(view: View | Transaction, service: Service, task: Task) -> bool:
    """Return whether a task that exited with code 0 was a server that other services depend on.

    A setup command can also have dependents and be briefly healthy. A server must therefore have
    run for a long time, or have outlived a deploy while another service required it to be healthy.
    """
    if not has_completed(task) or not task.running_ns:
        return False
    if restart_policy(task.spec).condition is RestartCondition.NONE:
        return False
    stack = service.spec.Labels.get(NAMESPACE_LABEL, "")
    conditions = {dependency.condition for dependency in list_dependencies_on(view, service)}
    if conditions and has_run_as_server(task):
        return True
    return Condition.HEALTHY in conditions and any(
        revision.state.is_final and task.running_ns < revision.meta.updated_ns < task.ended_ns
        for revision in list_revisions(view, stack)
    )
