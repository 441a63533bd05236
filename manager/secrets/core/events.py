"""Convert a new version of a secret or config into an event: `rotate` or `rollback`."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from skep.api.types.contents import Cause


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
