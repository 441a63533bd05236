"""Convert new versions of secrets and configs, and reloads of tasks, into events."""

from __future__ import annotations

from manager.orchestrator.core.reload_progress import get_reload_error, get_reload_number
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.task import Task
from skep.api.types.deploys.contents import Cause


def to_version_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for an object that has replaced another version; otherwise None."""
    version, old = event.object, event.old
    if not isinstance(version, Secret | Config) or event.action is Action.REMOVE:
        return None
    if not version.records or (old is not None and old.records == version.records):
        return None
    record = version.records[-1]
    if record.number == 1 or record.cause in (Cause.CREATED, Cause.UNKNOWN):
        return None
    attributes = {
        "name": version.spec.Name,
        "version": str(record.number),
        "restored": str(record.restored_number or ""),
        "cause": record.cause.value,
        "author": record.author,
    }
    action = "rollback" if record.cause is Cause.ROLLBACK else "rotate"
    non_empty = {key: value for key, value in attributes.items() if value}
    return ObjectEvent(event.kind, action, version.id, non_empty)


def to_reload_event(task: Task, old: Task | None) -> ObjectEvent | None:
    """Return an event if the node has just reported the result of a task's reload."""
    if old is None or not _has_reload_result(task) or _has_reload_result(old):
        return None
    if error := get_reload_error(task):
        return ObjectEvent("task", "reload_failed", task.id, {"name": task.name, "error": error})
    return ObjectEvent("task", "reloaded", task.id, {"name": task.name})


def _has_reload_result(task: Task) -> bool:
    report = task.status.Reload
    return report is not None and report.Number == get_reload_number(task)
