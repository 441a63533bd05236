"""Convert changes of users into events. The audit log records logins and tokens."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.objects.access import StoredUser


def to_user_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a new, changed or removed user; None for a provider's bookkeeping."""
    stored: StoredUser = event.object
    if event.action is Action.UPDATE and event.old is not None and event.old.user == stored.user:
        return None
    return ObjectEvent("user", event.action.name.lower(), stored.id, {"name": stored.user.Name})
