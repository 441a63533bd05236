"""Find a task by reference."""

from __future__ import annotations

from manager.state.core.query import Rows
from manager.state.core.tables import TASKS
from manager.state.objects.task import Task
from manager.state.refs import resolve


def resolve_task(rows: Rows[Task], ref: str) -> Task:
    """Return the task with this id, full name (as `docker ps` shows it) or id prefix.

    Errors:  NoSuchTask, AmbiguousRef.
    """
    # A full name has the form `service.slot.id`, so it ends with the task id.
    task = rows.get(ref.rpartition(".")[2])
    return task if task is not None and task.name == ref else resolve(TASKS, rows, ref)
