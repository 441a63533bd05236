"""Judge the changes of a transaction."""

from __future__ import annotations

from api.access.rights import AdminRequired, Rights
from manager.core.store.transaction import Transaction


def admit_changes(tx: Transaction, rights: Rights) -> None:
    """Refuse every change by a restricted user. Errors: PermissionDenied."""
    for table, _, _ in tx.changes():
        raise AdminRequired(rights.user, f"a change of a {table.kind}")
