"""Optimistic concurrency control that ignores status-only changes to an object."""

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
    """Return the version against which to check a client's update.

    A status change also increments an object's version, but a client that missed it does not
    overwrite another user's change. So if `user_part` is unchanged since `version`, return the
    current version. Otherwise, or if the store's history no longer covers `version`, return
    `version` itself, and the update is rejected as out of sequence.
    """
    states = store.states_since(table, current.id, version)
    if states and all(user_part(state) == user_part(current) for state in states):
        return current.meta.version_index
    return version
