"""Report changes of signing keys as events, and a held rotation as a finding."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.reporting.finding import FindingSubject
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from skep.api.types.identity import SigningKeyState
from skep.api.types.overview import Finding, FindingLevel

_ACTIONS: Final = {
    SigningKeyState.PENDING: "publish",
    SigningKeyState.ACTIVE: "activate",
    SigningKeyState.RETIRED: "retire",
}


def to_key_event(event: StoreEvent) -> ObjectEvent:
    """Return the event for a change of a signing key."""
    key = event.object
    attributes = {"name": key.id}
    if event.action is Action.REMOVE:
        action = "remove"
    elif key.hold_reason:
        action, attributes["error"] = "hold", key.hold_reason
    else:
        action = _ACTIONS[key.state]
    return ObjectEvent("signing-key", action, key.id, attributes)


def check_signing_keys(view: View) -> Iterator[Finding]:
    """Report a rotation that waits, since its key would lock the cluster out of Vault."""
    for key in view.signing_keys:
        if key.hold_reason:
            message = f"the next signing key is not in use yet: {key.hold_reason}"
            yield FindingSubject("cluster").report(
                FindingLevel.WARNING, "key-rotation-held", message, "skep identity keys"
            )
