"""The replicated store, for operations and loops."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import Any, Protocol, TypeVar

from manager.core.objects.meta import StoredObject
from manager.core.store.apply import StoreEvent
from manager.core.store.query import View
from manager.core.store.tables import Table
from manager.core.store.transaction import Transaction
from manager.core.store.watch import WatchFilter

T = TypeVar("T")
Stored = TypeVar("Stored", bound=StoredObject)


class WatchStream(Protocol):
    """Committed changes; each item is the list of one command's events.

    All calls raise LaggedBehind if the reader is too slow.
    """

    def __aiter__(self) -> WatchStream: ...

    async def __anext__(self) -> list[StoreEvent]: ...

    def poll(self) -> list[StoreEvent]:
        """Return the next list without waiting; [] if there is none."""
        ...


class Store(Protocol):
    """Reads are local and immediate; writes run on the leader."""

    def view(self) -> View:
        """Return the current state; later commits do not change it."""
        ...

    def states_since(self, table: Table[Stored], object_id: str, version: int) -> list[Stored]:
        """Return an object's states from one of its recent versions until now; else []."""
        ...

    async def update(self, change: Callable[[Transaction], T]) -> T:
        """Run `change`; return its result once its writes are committed and applied here.

        Errors:  those of `change` (nothing is written then); NotDone; OutcomeUnknown.
        """
        ...

    async def batch(self, changes: Iterable[Callable[[Transaction], T]]) -> list[T]:
        """Run many changes in as few entries as possible; each change is atomic.

        Errors:  as `update`; changes before the failed one are committed.
        """
        ...

    def watch(self, *matches: WatchFilter[Any]) -> AbstractContextManager[WatchStream]:
        """Subscribe to matching changes from now on, one command at a time."""
        ...
