"""The store of a request that the audit log records."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

import structlog

from manager.access.core.audit_states import describe_writes
from manager.raft.proposals import OutcomeUnknown
from manager.state.core.command import Difference
from manager.state.core.entry import Change
from manager.state.core.query import View
from manager.state.core.tables import T, Table
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from skep.api.access.request import AuditAnnotations, ObjectChange

log = structlog.get_logger(__name__)

R = TypeVar("R")

_MAX_WRITES_IN_LOOP: Final = 8


class AuditedStore:
    """A `Store` that adds each committed change to a request's record."""

    def __init__(self, store: Store, annotations: AuditAnnotations) -> None:
        self._store = store
        self._annotations = annotations

    def now_ns(self) -> int:
        """Return the time for changes."""
        return self._store.now_ns()

    def view(self) -> View:
        """Return the current state."""
        return self._store.view()

    async def read_current(self) -> View:
        """Return a state with all acknowledged changes."""
        return await self._store.read_current()

    def states_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return an object's states from `version` until now."""
        return self._store.states_since(table, object_id, version)

    async def dry_run(self, change: Change[R]) -> R:
        """Run a change, and neither commit nor record it."""
        return await self._store.dry_run(change)

    async def update(self, change: Change[R]) -> R:
        """Run, commit and record a change."""
        with self._collect() as writes:
            result = await self._store.update(_with_capture(change, writes))
            await self._record(writes)
        return result

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run, commit and record many changes."""
        with self._collect() as writes:
            results = await self._store.batch(_with_capture(change, writes) for change in changes)
            await self._record(writes)
        return results

    @contextmanager
    def _collect(self) -> Iterator[list[Difference]]:
        writes: list[Difference] = []
        try:
            yield writes
        except (OutcomeUnknown, asyncio.CancelledError):  # the change may have been committed
            self._annotations.changes += _describe(self.view(), writes)
            raise

    async def _record(self, writes: list[Difference]) -> None:
        if len(writes) <= _MAX_WRITES_IN_LOOP:
            changes = _describe(self.view(), writes)
        else:
            changes = await asyncio.to_thread(_describe, self.view(), writes)
        self._annotations.changes += changes


def _describe(view: View, writes: list[Difference]) -> list[ObjectChange]:
    try:
        return describe_writes(view, writes)
    except Exception:  # the change is committed, so its result must stand
        log.exception("audit.change_not_described")
        return []


def _with_capture(change: Change[R], writes: list[Difference]) -> Change[R]:
    def run(tx: Transaction) -> R:
        result = change(tx)
        writes.extend(tx.changes())
        return result

    return run
