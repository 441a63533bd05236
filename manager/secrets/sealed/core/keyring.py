"""Keep the sealing keys. They change only on command, since each new key outdates the backups.

active --rotate--> old --retire--> retired
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.sealing_key import SealingKey
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.deploys.sealed_secrets import SealingKeyState


def find_active_key(state: View | Transaction) -> SealingKey | None:
    """Return the key that seals; None before the first value is sealed."""
    return next((key for key in state.sealing_keys if key.state is SealingKeyState.ACTIVE), None)


def get_opening_key(view: View, key_id: str) -> SealingKey:
    """Return the key that a line names. Errors: InvalidArgument."""
    key = view.sealing_keys.get(key_id)
    if key is None:
        raise InvalidArgument(
            f"this cluster lacks the key {key_id}: the line is for another cluster, or this one "
            "was restored from a backup that is older than the key. Check the context, or seal "
            "the value again"
        )
    if key.state is SealingKeyState.RETIRED:
        raise InvalidArgument(
            f"the key {key_id} is retired: merge the resealed file, or seal the value again"
        )
    return key


def activate_key(tx: Transaction, new: SealingKey) -> SealingKey:
    """Store a key that seals from now on. The previous key still opens its lines."""
    if active := find_active_key(tx):
        tx.sealing_keys.update(replace(active, state=SealingKeyState.OLD))
    return tx.sealing_keys.create(new)


def erase_key(tx: Transaction, key_id: str) -> None:
    """Retire an old key. Errors: NotFound, Conflict."""
    key = tx.sealing_keys.get(key_id)
    if key is None:
        raise NotFound("there is no sealing key with this id: see `skep secret keys`")
    if key.state is SealingKeyState.ACTIVE:
        raise Conflict(
            f"the key {key_id} is active: first run `skep secret rotate-key`, and then "
            "`skep secret reseal` in each project"
        )
    tx.sealing_keys.update(replace(key, state=SealingKeyState.RETIRED, key=b""))
