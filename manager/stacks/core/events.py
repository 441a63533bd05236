"""Convert changes of stack revisions into events: one for each state of a deploy."""

from __future__ import annotations

from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.objects.stack import StackRevision


def to_stack_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a change of a revision, with its state as the action, or None."""
    revision: StackRevision = event.object
    # A revision that is created in a final state records the changes of other commands.
    is_unchanged = (
        revision.state.is_final if event.old is None else event.old.state is revision.state
    )
    if is_unchanged:
        return None
    attributes = {
        "name": revision.stack,
        "revision": str(revision.number),
        "author": revision.author,
        "reason": revision.reason,
    }
    non_empty = {key: value for key, value in attributes.items() if value}
    return ObjectEvent("stack", revision.state.value, revision.stack, non_empty)
