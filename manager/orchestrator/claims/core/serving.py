"""Tasks that still serve on a node which is down, because only its daemon or its link is away."""

from __future__ import annotations

from collections.abc import Iterable

from manager.orchestrator.claims.core.homes import State
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_down_but_serving
from manager.state.queries.targets import is_target


def find_serving_task(state: State, tasks: Iterable[Task]) -> Task | None:
    """Return the first of these tasks that keeps its traffic on a down node."""
    serving = (
        task
        for task in tasks
        if task.slot and is_target(task) and is_down_but_serving(state.nodes.get(task.node_id))
    )
    return next(serving, None)


def describe_serving(task: Task) -> str:
    """Return the state and the remedy, to follow a clause which says that the node is down."""
    return (
        f"but {task.slot_name} still serves there: "
        "start that node's daemon, or let it reach the managers"
    )
