"""Check the version that a client sends with an update."""

from __future__ import annotations

from collections.abc import Callable

from manager.core.store.tables import T, Table
from manager.store.replicated_store import ReplicatedStore


def effective_version(
    store: ReplicatedStore,
    table: Table[T],
    current: T,
    version: int,
    user_part: Callable[[T], object],
) -> int:
    """Return the current version if only the managers changed an object since `version`.

    A status changes the version too, but a client that missed it overwrites nobody's change.
    Otherwise, and if the store no longer remembers, return `version`, which is then refused.
    """
    states = store.states_since(table, current.id, version)
    if states and all(user_part(state) == user_part(current) for state in states):
        return current.meta.version_index
    return version
