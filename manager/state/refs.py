"""Find an object by id, name or id prefix."""

from __future__ import annotations

from typing import TypeVar

from manager.state.core.query import Rows
from manager.state.core.tables import Table
from manager.state.objects.meta import StoredObject
from skep.api.cluster_errors import AmbiguousRef

T = TypeVar("T", bound=StoredObject)


def resolve(table: Table[T], rows: Rows[T], ref: str) -> T:
    """Return the object for a reference. Errors: a NotFound subclass, AmbiguousRef."""
    matches = rows.lookup(ref)
    if not matches:
        raise table.not_found(ref)
    if len(matches) > 1:
        raise AmbiguousRef(table.kind, ref, len(matches))
    return matches[0]
