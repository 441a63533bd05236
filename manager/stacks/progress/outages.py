"""Find the services of a stack that are down, whether or not a deploy has changed them."""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.core.crash_loops import CRASH_LOOP_EXITS, EARLY_EXIT_NS
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.stacks.progress.exited_servers import has_exited_server, list_completed_tasks
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import may_get_traffic
from manager.state.queries.targets import is_target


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
