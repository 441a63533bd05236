"""The events of reloads."""

from __future__ import annotations

from manager.orchestrator.core.reload_progress import get_reload_error, get_reload_number
from manager.reporting.object_events import ObjectEvent
from manager.state.objects.task import Task


def to_reload_event(task: Task, old: Task | None) -> ObjectEvent | None:
    """Return an event if the node has just answered the request for a task's reload."""
    if old is None or not _is_answered(task) or _is_answered(old):
        return None
    if error := get_reload_error(task):
        return ObjectEvent("task", "reload_failed", task.id, {"name": task.name, "error": error})
    return ObjectEvent("task", "reloaded", task.id, {"name": task.name})


def _is_answered(task: Task) -> bool:
    report = task.status.Reload
    return report is not None and report.Number == get_reload_number(task)
