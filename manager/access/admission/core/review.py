"""A transaction under review: its changes, and the rights of the user who made them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeVar

from msgspec.structs import replace

from manager.state.core.query import Rows
from manager.state.core.table_types import Table
from manager.state.core.tables import STACK_REVISIONS
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import StoredObject
from skep.api.access.operation import Resource
from skep.api.access.rights import Requirement, Rights

T = TypeVar("T", bound=StoredObject)


class Review:
    """The state that the admission rules share.

    changes:      (old, new) pairs by kind and id; old is None on creation, and new on deletion.
    service_ids:  the authorized services, whose revisions, rollouts and tasks may change too.
    is_undo:      the change rolls back a stack deploy, and is exempt from the scope's limits.
    """

    def __init__(self, tx: Transaction, rights: Rights, *, is_undo: bool = False) -> None:
        self.tx = tx
        self.rights = rights
        self.changes: dict[str, dict[str, tuple[Any, Any]]] = {}
        for table, old, new in tx.changes():
            changed = new or old
            assert changed is not None
            self.changes.setdefault(table.kind, {})[changed.id] = old, new
        self.service_ids: set[str] = set()
        revisions = self.list_changes(STACK_REVISIONS)
        # Updating an unfinished stack revision counts as an undo, unless the transaction also
        # creates a revision: a deploy that supersedes another is still subject to the limits.
        self.is_undo = is_undo or (
            any(old and new and not old.state.is_final for old, new in revisions)
            and all(old for old, _ in revisions)
        )

    def list_changes(self, table: Table[T]) -> list[tuple[T | None, T | None]]:
        """Return the old and the new state of each changed object of a table."""
        return [*self.changes.get(table.kind, {}).values()]

    def get_old(self, table: Table[T], object_id: str) -> T | None:
        """Return an object as it was before the change."""
        change = self.changes.get(table.kind, {}).get(object_id)
        return self.tx.rows(table).get(object_id) if change is None else change[0]

    def list_owned_tables(self) -> list[tuple[Resource, Rows[Any]]]:
        """Return the tables of the object kinds that a stack can own."""
        tx = self.tx
        return [
            ("service", tx.services),
            ("network", tx.networks),
            ("secret", tx.secrets),
            ("config", tx.configs),
        ]

    def require_entitlements(
        self, stack: str, subject: str, requirements: Iterable[Requirement]
    ) -> None:
        """Check an object's requirements; errors mention `subject`. Errors: PermissionDenied."""
        self.rights.require_entitlements(
            stack, (replace(r, field=f"{r.field} of {subject}") for r in requirements)
        )
