"""The store and the environment of one request by a restricted user."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable
from typing import TypeVar

from api.access.operation import Operation
from api.access.redactor import Redactor
from api.access.rights import Rights
from api.errors import SkepError
from manager.access.admission.changes import admit_changes
from manager.access.core.redaction import hide_service_names
from manager.access.core.view import ScopedView
from manager.cluster.env import ClusterEnv
from manager.core.store.entry import Change
from manager.core.store.query import View
from manager.core.store.tables import T, Table
from manager.core.store.transaction import Transaction
from manager.store.interface import Store

R = TypeVar("R")


def restrict_env(env: ClusterEnv, rights: Rights, operation: Operation) -> ClusterEnv:
    """Return the environment in which a restricted user's request runs.

    A read sees the stacks in which the user has the operation's right. A write sees all objects,
    since it must avoid their names and ports.
    """
    is_read = operation.method == "GET"
    stacks = rights.get_stacks(operation.action, operation.resource) if is_read else None
    store = ScopedStore(env.store, rights, stacks)
    return dataclasses.replace(env, store=store, rights=rights, redactor=Redactor(rights))


class ScopedStore:
    """A `Store` that shows only `stacks` (None for all), and admits each change by `rights`."""

    def __init__(self, store: Store, rights: Rights, stacks: frozenset[str] | None) -> None:
        self._store = store
        self._rights = rights
        self._stacks = stacks

    def now_ns(self) -> int:
        """Return the time for changes."""
        return self._store.now_ns()

    def view(self) -> View:
        """Return the visible part of the current state."""
        view = self._store.view()
        if self._stacks is None:
            return view
        by_stack = self._rights.scopes.by_stack
        scopes = {by_stack[stack].Name: by_stack[stack] for stack in self._stacks}
        return ScopedView(view.state, self._stacks, scopes.values())

    async def read_current(self) -> View:
        """Return the visible part of a state with all acknowledged changes."""
        await self._store.read_current()
        return self.view()

    def states_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return an object's states from `version` until now."""
        return self._store.states_since(table, object_id, version)

    async def dry_run(self, change: Change[R]) -> R:
        """Run and admit a change, and commit nothing. Errors: as `update`."""
        return await self._store.dry_run(self._with_admission(change))

    async def update(self, change: Change[R]) -> R:
        """Run, admit and commit a change. Errors: PermissionDenied, and those of the store."""
        return await self._store.update(self._with_admission(change))

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run, admit and commit many changes. Errors: as `update`."""
        return await self._store.batch(map(self._with_admission, changes))

    def _with_admission(self, change: Change[R]) -> Callable[[Transaction], R]:
        def run(tx: Transaction) -> R:
            try:
                result = change(tx)
            except SkepError as error:
                error.message = hide_service_names(error.message, tx, self._rights)
                raise
            admit_changes(tx, self._rights)
            return result

        return run
