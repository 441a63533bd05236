"""A store that passes each transaction of one request through a check."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from manager.state.core.entry import Change
from manager.state.core.query import View
from manager.state.core.tables import T, Table
from manager.state.core.transaction import Transaction
from manager.state.interface import Store

R = TypeVar("R")

Check = Callable[[Transaction, Change[Any]], Any]
"""Runs a change, and returns its result. Raises if the state that it leaves is not allowed."""


class CheckedStore:
    """A `Store` whose changes run inside `check`."""

    def __init__(self, store: Store, check: Check) -> None:
        self._store = store
        self._check = check

    def now_ns(self) -> int:
        """Return the time for changes."""
        return self._store.now_ns()

    def view(self) -> View:
        """Return the current state."""
        return self._store.view()

    async def read_current(self) -> View:
        """Return `view` once it has all acknowledged changes."""
        await self._store.read_current()
        return self.view()

    def states_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return an object's states from `version` until now."""
        return self._store.states_since(table, object_id, version)

    async def dry_run(self, change: Change[R]) -> R:
        """Run and check a change, and commit nothing. Errors: as `update`."""
        return await self._store.dry_run(self._with_check(change))

    async def update(self, change: Change[R]) -> R:
        """Run, check and commit a change. Errors: those of the check, and of the store."""
        return await self._store.update(self._with_check(change))

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run, check and commit many changes. Errors: as `update`."""
        return await self._store.batch(map(self._with_check, changes))

    def _with_check(self, change: Change[R]) -> Change[R]:
        return lambda tx: self._check(tx, change)
