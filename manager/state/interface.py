"""`Store`, the interface through which API operations read and change the cluster's state.

A change is a function that reads and writes a transaction.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, TypeVar

from manager.state.core.entry import Change
from manager.state.core.query import View
from manager.state.core.table_types import T, Table

R = TypeVar("R")


class Store(Protocol):
    """Implemented by `ReplicatedStore` (see it for details) and by the filtering `ScopedStore`."""

    def now_ns(self) -> int:
        """Return the timestamp that a change would get now."""
        ...

    def view(self) -> View:
        """Return the current state."""
        ...

    async def read_current(self) -> View:
        """Return a state with all acknowledged changes."""
        ...

    def states_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return an object's successive states from `version` until now."""
        ...

    async def dry_run(self, change: Change[R]) -> R:
        """Run a change, and commit nothing."""
        ...

    async def update(self, change: Change[R]) -> R:
        """Run and commit a change."""
        ...

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run and commit many changes."""
        ...
