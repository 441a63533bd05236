"""Attribute a service's failed or slow requests to its tasks and nodes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from msgspec import Struct

from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.volume_operations import list_stops
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_MIN_HIT_SHARE: Final = 0.7
_MIN_RATE_RATIO: Final = 3
_MIN_OTHER_TRIALS: Final = 10
_MAX_STRAY_SHARE: Final = 0.02
_STOP_MARGIN_NS: Final = 15 * SECOND_NS


class TaskHits(Struct, frozen=True, gc=False):
    """A task's recent failed or slow requests, and all its recent requests."""

    task: Task
    hits: int
    trials: int


class Attribution(Struct, frozen=True):
    """The task with the most hits, and the place that stands out, if any: `on node n1`.

    affected_ids:  the tasks with more than stray hits, if the others have served enough requests.
    """

    task_id: str = ""
    outlier: str = ""
    affected_ids: frozenset[str] = frozenset()


def attribute_hits(view: View, rows: Sequence[TaskHits]) -> Attribution:
    """Return where most hits occur."""
    worst = max(rows, key=lambda row: row.hits, default=None)
    if worst is None or not worst.hits:
        return Attribution()

    def name_node(node_id: str) -> str:
        return node.display_name if (node := view.nodes.get(node_id)) else node_id

    task = worst.task
    if _find_outlier(rows, lambda task: task.id):
        outlier = f"in task {task.slot_name} on {name_node(task.node_id)}"
    else:
        node_id = _find_outlier(rows, lambda task: task.node_id)
        outlier = node_id and f"on node {name_node(node_id)}"
    ids = frozenset(row.task.id for row in rows if row.hits > _MAX_STRAY_SHARE * row.trials)
    other_trials = sum(row.trials for row in rows if row.task.id not in ids)
    return Attribution(task.id, outlier, ids if other_trials >= _MIN_OTHER_TRIALS else frozenset())


def _find_outlier(rows: Sequence[TaskHits], get_key: Callable[[Task], str]) -> str:
    """Return the group with most of the hits, unless that is because it has most requests."""
    hits: Counter[str] = Counter()
    trials: Counter[str] = Counter()
    for row in rows:
        hits[get_key(row.task)] += row.hits
        trials[get_key(row.task)] += row.trials
    ((key, most),) = hits.most_common(1)
    other_hits, other_trials = hits.total() - most, trials.total() - trials[key]
    is_outlier = (
        most >= _MIN_HIT_SHARE * hits.total()
        and other_trials >= _MIN_OTHER_TRIALS
        and most * other_trials >= _MIN_RATE_RATIO * other_hits * trials[key]
    )
    return key if is_outlier else ""


def is_restart(rows: Sequence[TaskHits], hits: int, started_ns: int) -> bool:
    """Return whether a task stopped as a burst began, and running tasks have few of its `hits`."""
    has_stopped_task = any(
        row.task.running_ns and row.task.ended_ns >= started_ns - _STOP_MARGIN_NS for row in rows
    )
    running_hits = sum(row.hits for row in rows if row.task.status.State is TaskState.RUNNING)
    return has_stopped_task and 2 * running_hits < hits


def is_planned_stop(view: View, service_id: str, started_ns: int) -> bool:
    """Return whether a burst began as a move, backup or restore stopped part of the stack."""
    service = view.services.get(service_id)
    return service is not None and any(
        operation.stopped_ns - _STOP_MARGIN_NS <= started_ns
        and (operation.is_active or started_ns <= operation.meta.updated_ns)
        for operation in list_stops(view, service)
    )


def is_replaced(view: View, service_id: str, task_id: str) -> bool:
    """Return whether a task has been removed, or is stopped and has an outdated spec."""
    task, service = view.tasks.get(task_id), view.services.get(service_id)
    if task is None or service is None:
        return bool(task_id)
    is_stopped = task.ended_ns > 0 or task.desired_state > TaskState.RUNNING
    return is_stopped and task.spec != service.spec.TaskTemplate
