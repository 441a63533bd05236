"""The store and the environment of one request by a restricted user."""

from __future__ import annotations

import dataclasses
from typing import Any, Final, TypeVar

from manager.access.admission.changes import admit_changes
from manager.access.checked_store import CheckedStore
from manager.access.core.redaction import hide_service_names
from manager.access.core.view import ScopedView, Stacks
from manager.routing.env import ClusterEnv
from manager.state.core.entry import Change
from manager.state.core.query import View
from manager.state.core.tables import CONFIGS, SECRETS, SYNC_PROBLEMS, Table
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from skep.api.access.operation import Operation, Resource
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import SkepError

R = TypeVar("R")

_CONTENT_TABLES: Final[tuple[tuple[Table[Any], Resource], ...]] = (
    (SECRETS, "secret"),
    (SYNC_PROBLEMS, "secret"),
    (CONFIGS, "config"),
)
"""An operation on another kind, such as the overview, reads these only with the right to list."""


def restrict_env(env: ClusterEnv, rights: Rights, operation: Operation) -> ClusterEnv:
    """Return the environment in which a restricted user's request runs.

    A read sees the stacks in which the user has the operation's right. A write sees all objects,
    since it must avoid their names and ports.
    """
    store = ScopedStore(env.store, rights, operation)
    return dataclasses.replace(env, store=store, rights=rights)


class ScopedStore(CheckedStore):
    """A `Store` that shows what an operation may read, and admits each change by `rights`."""

    def __init__(self, store: Store, rights: Rights, operation: Operation) -> None:
        super().__init__(store, self._admit)
        self._rights = rights
        self._operation = operation

    def view(self) -> View:
        """Return the visible part of the current state."""
        view, rights, operation = self._store.view(), self._rights, self._operation
        if operation.method != "GET":
            return view
        stacks = rights.get_stacks(operation.action, operation.resource)
        narrower = {
            table.kind: _intersect(stacks, rights.get_stacks("list", kind))
            for table, kind in _CONTENT_TABLES
            if kind != operation.resource
        }
        by_name = rights.scopes.by_name
        scopes = [by_name[name] for name in rights.by_scope]
        return ScopedView(view.state, stacks, scopes, narrower)

    def _admit(self, tx: Transaction, change: Change[R]) -> R:
        try:
            result = change(tx)
        except SkepError as error:
            error.message = hide_service_names(error.message, tx, self._rights)
            raise
        admit_changes(tx, self._rights)
        return result


def _intersect(
    first: frozenset[str] | Unrestricted, second: frozenset[str] | Unrestricted
) -> Stacks:
    if first is UNRESTRICTED:
        return second
    return first if second is UNRESTRICTED else first & second
