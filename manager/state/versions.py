"""Optimistic concurrency control that ignores status-only changes to an object."""

from __future__ import annotations

from collections.abc import Callable

from manager.state.core.table_types import T, Table
from manager.state.interface import Store


def effective_version(
    store: Store,
    table: Table[T],
    current: T,
    version: int,
    get_user_fields: Callable[[T], object],
) -> int:
    """Return the version against which to check a client's update.

    A status change also increments an object's version, but a client that missed such a change
    cannot overwrite another user's update. So if the user-editable fields, which `get_user_fields`
    returns, are unchanged since `version`, return the current version. Otherwise, or if the store's
    history no longer covers `version`, return `version` itself, and the update is rejected as out
    of sequence.
    """
    if version == current.meta.version_index:
        return version
    states = store.states_since(table, current.id, version)
    if states and all(get_user_fields(state) == get_user_fields(current) for state in states):
        return current.meta.version_index
    return version
