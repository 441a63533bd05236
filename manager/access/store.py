"""The store and the environment of one request by a restricted user."""

from __future__ import annotations

import dataclasses
from typing import TypeVar

from api.access.operation import Operation
from api.access.redactor import Redactor
from api.access.rights import Rights
from api.errors import SkepError
from manager.access.admission.changes import admit_changes
from manager.access.checked_store import CheckedStore
from manager.access.core.redaction import hide_service_names
from manager.access.core.view import ScopedView
from manager.cluster.env import ClusterEnv
from manager.core.store.entry import Change
from manager.core.store.query import View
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


class ScopedStore(CheckedStore):
    """A `Store` that shows only `stacks` (None for all), and admits each change by `rights`."""

    def __init__(self, store: Store, rights: Rights, stacks: frozenset[str] | None) -> None:
        super().__init__(store, self._admit)
        self._rights = rights
        self._stacks = stacks

    def view(self) -> View:
        """Return the visible part of the current state."""
        view = self._store.view()
        if self._stacks is None:
            return view
        by_stack = self._rights.scopes.by_stack
        scopes = {by_stack[stack].Name: by_stack[stack] for stack in self._stacks}
        return ScopedView(view.state, self._stacks, scopes.values())

    def _admit(self, tx: Transaction, change: Change[R]) -> R:
        try:
            result = change(tx)
        except SkepError as error:
            error.message = hide_service_names(error.message, tx, self._rights)
            raise
        admit_changes(tx, self._rights)
        return result
