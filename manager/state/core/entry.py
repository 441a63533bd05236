"""Build one Raft log entry by running changes one after another on a shared draft.

A *change* is a function that reads and writes a `Transaction`. A change that fails, or does not fit
into the entry, is rolled back.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from typing import TypeAlias, TypeVar

from msgspec import structs

from manager.state.core.apply import ApplyResult, Differences, freeze, get_base
from manager.state.core.codec import FieldReader, get_codec
from manager.state.core.command import CommandWriter
from manager.state.core.draft import StoreDraft
from manager.state.core.errors import ChangeTooLarge
from manager.state.core.state import StoreState
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import StoredObject

R = TypeVar("R")

Change: TypeAlias = Callable[[Transaction], R]
"""Reads and writes a transaction. It may run repeatedly, so it has no other effects."""


class EntryFull(Exception):
    """The change does not fit into this entry, and must be retried in the next one."""


@dataclass(frozen=True, slots=True)
class EntryLimits:
    """Limits on one log entry: its size, its object count, and the time spent filling it.

    max_change_s:  the CPU time after which an update is moved off the event loop to a thread.
    """

    max_bytes: int = 1_500_000
    max_objects: int = 400
    max_fill_s: float = math.inf
    max_change_s: float = math.inf


class EntryBuilder:
    """Collects changes on top of a state.

    Each change is encoded and decoded immediately. So a value that no manager could read fails its
    own change, instead of stopping every manager after the commit.
    """

    def __init__(
        self, state: StoreState, now_ns: int, limits: EntryLimits, reader: FieldReader
    ) -> None:
        self._draft = StoreDraft(state)
        self._transaction = Transaction(self._draft, now_ns)
        self._writer = CommandWriter(state.sequence + 1, now_ns, state.schema)
        self._now_ns = now_ns
        self._limits = limits
        self._reader = reader
        self._differences: Differences = {}
        self._last_stored: StoredObject | None = None
        self._data = b""

    @property
    def change_count(self) -> int:
        """The number of object changes in the entry."""
        return len(self._writer)

    @property
    def is_empty(self) -> bool:
        """Whether the entry has no changes."""
        return len(self._writer) == 0 and self._draft.schema == self._draft.base.schema

    @property
    def is_full(self) -> bool:
        """Whether the entry should take no more changes."""
        return len(self._writer) >= self._limits.max_objects

    def run(self, change: Change[R], is_overdue: Callable[[], bool] | None = None) -> R:
        """Run a change, keep its writes, and return its result.

        Errors:  any error of the change; EntryFull; ChangeTooLarge if it exceeds an empty entry;
                 UnreadableState if it wrote a value of a wrong type; ChangeTooSlow once
                 `is_overdue` returns True.
        """
        transaction, mark, last = self._transaction, self._writer.mark(), self._last_stored
        transaction.begin(is_overdue)
        try:
            result = change(transaction)
            self._writer.allow_schema(self._draft.schema)
            written = self._write()
        except BaseException:
            transaction.undo()
            self._writer.rollback_to(mark)
            self._last_stored = last
            raise
        for key, old, new in written:
            self._differences.setdefault(key, [old, new])[1] = new
        return result

    def encode(self) -> bytes:
        """Return the encoded entry. No changes can be added afterwards."""
        self._data = self._writer.encode(self._draft.schema)
        return self._data

    def adopt(self, state: StoreState, index: int, data: bytes) -> ApplyResult | None:
        """Return the state after this entry, if `data` is the entry encoded here, else None.

        The leader thereby skips applying its own entry: the draft already has the resulting state,
        provided that the entry was committed at the expected index.
        """
        draft, pending_version = self._draft, self._transaction.pending_version
        if state is not draft.base or index != pending_version or data != self._data:
            return None
        return freeze(draft, self._differences, index, self._now_ns)

    def _write(self) -> list[tuple[tuple[str, str], StoredObject | None, StoredObject | None]]:
        """Encode the writes of the last change; return their keys, old objects and new objects.

        Each written object is replaced by its decoded form, which all managers will have.
        """
        writer, was_empty, written = self._writer, self.is_empty, []
        shared, read = writer.shared, self._reader.read
        for table, differences in groupby(self._transaction.changes(), itemgetter(0)):
            codec, draft = get_codec(table.kind), self._draft.table(table)
            for _, old, new in differences:
                change, stored = writer.add(codec, old, new), None
                if new is not None:
                    meta = new.meta
                    if meta.updated_ns != self._now_ns:  # only after `backdate`
                        writer.add_times(meta)
                    elif old is not None and meta.created_ns != old.meta.created_ns:
                        # Followers see a removal followed by a creation as an update.
                        meta = structs.replace(meta, created_ns=old.meta.created_ns)
                    base = get_base(codec, change, old, self._last_stored)
                    stored = self._last_stored = read(codec, base, change, shared, meta)
                    draft.put(change.id, stored)
                written.append(((table.kind, change.id), old, stored))
        if writer.size_bytes > (limit_bytes := self._limits.max_bytes) and written:
            raise ChangeTooLarge(writer.size_bytes, limit_bytes) if was_empty else EntryFull
        return written
