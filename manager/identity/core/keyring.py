"""The life cycle of signing keys, with its events and findings.

               a day later, if Vault           the next key          its last token
               accepts the key                 is activated          has expired
    ─► PENDING ─────────────────────► ACTIVE ───────────────► RETIRED ──────────────► removed

The first key is active at once. There is at most one pending key and one active key.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.identity.core.claims import CLOCK_SKEW_S
from manager.identity.core.settings import get_rotation_ns, is_configured
from manager.reporting.finding import FindingSubject
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.signing_key import SigningKey
from skep.api.errors import Conflict
from skep.api.labels.identity_token import MAX_LIFETIME_S
from skep.api.types.auth.identity import SigningKeyState
from skep.api.types.auth.identity import SigningKeyState as State
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.process.times import DAY_NS, SECOND_NS

_RETENTION_NS: Final = (MAX_LIFETIME_S + CLOCK_SKEW_S) * SECOND_NS
_MAX_KEYS: Final = 10

_ACTIONS: Final = {
    SigningKeyState.PENDING: "publish",
    SigningKeyState.ACTIVE: "activate",
    SigningKeyState.RETIRED: "retire",
}


class KeyAction(Enum):
    """A scheduled change of the keys."""

    PUBLISH = auto()
    ACTIVATE = auto()
    REMOVE = auto()


class KeyStep(Struct, frozen=True):
    """A scheduled action and its due time. `key` is None if the action creates a key."""

    action: KeyAction
    due_ns: int
    key: SigningKey | None = None


def find_key(state: View | Transaction, key_state: State) -> SigningKey | None:
    """Return the key in the given state, PENDING or ACTIVE; None if there is none."""
    return next((key for key in state.signing_keys if key.state is key_state), None)


def iter_key_steps(state: View | Transaction) -> Iterator[KeyStep]:
    """Yield the scheduled steps, in no particular order."""
    cluster = next(iter(state.clusters), None)
    if cluster is None:
        return
    active, pending = find_key(state, State.ACTIVE), find_key(state, State.PENDING)
    rotation_ns = get_rotation_ns(cluster)
    prepublish_ns = DAY_NS if rotation_ns is None else min(DAY_NS, rotation_ns // 2)
    if pending is not None:
        yield KeyStep(KeyAction.ACTIVATE, pending.since_ns + prepublish_ns, pending)
    elif active is not None and rotation_ns is not None:
        yield KeyStep(KeyAction.PUBLISH, active.since_ns + rotation_ns - prepublish_ns)
    elif active is None and is_configured(cluster):
        yield KeyStep(KeyAction.PUBLISH, 0)
    for key in state.signing_keys:
        if key.state is State.RETIRED:
            yield KeyStep(KeyAction.REMOVE, key.since_ns + _RETENTION_NS, key)


def compute_end_ns(view: View, key: SigningKey) -> int | None:
    """Return the time of a key's next scheduled state change; None if there is none."""
    cluster = next(iter(view.clusters))
    if key.state is State.ACTIVE:
        if (pending := find_key(view, State.PENDING)) is not None:
            return compute_end_ns(view, pending)
        rotation_ns = get_rotation_ns(cluster)
        return None if rotation_ns is None else key.since_ns + rotation_ns
    return next(step.due_ns for step in iter_key_steps(view) if step.key == key)


def publish_key(tx: Transaction, new_key: SigningKey) -> SigningKey:
    """Store a new key, unless one is pending; return the next signing key."""
    if pending := find_key(tx, State.PENDING):
        return pending
    state = State.ACTIVE if find_key(tx, State.ACTIVE) is None else State.PENDING
    return tx.signing_keys.create(replace(new_key, state=state, since_ns=tx.now_ns))


def activate_key(tx: Transaction, key_id: str) -> None:
    """Activate a key if it is still pending, and retire the active key."""
    key = tx.signing_keys.get(key_id)
    if key is None or key.state is not State.PENDING:
        return
    if old := find_key(tx, State.ACTIVE):
        tx.signing_keys.update(
            replace(old, state=State.RETIRED, since_ns=tx.now_ns, private_pem="")
        )
    tx.signing_keys.update(replace(key, state=State.ACTIVE, since_ns=tx.now_ns, hold_reason=""))


def hold_key(tx: Transaction, key_id: str, reason: str) -> None:
    """Record why the activation of a pending key is on hold."""
    key = tx.signing_keys.get(key_id)
    if key is not None and key.state is State.PENDING and key.hold_reason != reason:
        tx.signing_keys.update(replace(key, hold_reason=reason))


def rotate_keys(
    tx: Transaction, new_key: SigningKey, *, activate_now: bool, revoke_others: bool
) -> None:
    """Start a manual key rotation.

    activate_now:   immediately activate the pending key, or the new key if none is pending.
    revoke_others:  activate the new key, and remove all others, since any of them may have leaked.
    Errors:         Conflict.
    """
    if revoke_others:
        for key in list(tx.signing_keys):
            tx.signing_keys.remove(key.id)
    next_key = publish_key(tx, new_key)
    if len(tx.signing_keys) > _MAX_KEYS:
        raise Conflict(
            f"the cluster publishes {_MAX_KEYS} keys already: wait a day, until the retired keys "
            "are removed, or remove them with --revoke"
        )
    if activate_now:
        activate_key(tx, next_key.id)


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
    """Report a rotation that is on hold because its key would lock the cluster out of Vault."""
    for key in view.signing_keys:
        if key.hold_reason:
            message = f"the next signing key is not in use yet: {key.hold_reason}"
            yield FindingSubject("cluster").report(
                FindingLevel.WARNING, "key-rotation-held", message, "skep identity keys"
            )
