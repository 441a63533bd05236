"""Find a task by reference."""

from __future__ import annotations

from manager.cluster.refs import resolve
from manager.core.objects.task import Task
from manager.core.store.query import Rows
from manager.core.store.tables import TASKS


def resolve_task(rows: Rows[Task], ref: str) -> Task:
    """Return the task with this id, full name (as `docker ps` shows it) or id prefix.

    Errors:  NoSuchTask, AmbiguousRef.
    """
    # A full name has the form `service.slot.id`, so it ends with the task id.
    task = rows.get(ref.rpartition(".")[2])
    return task if task is not None and task.name == ref else resolve(TASKS, rows, ref)
