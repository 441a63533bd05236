"""A simulated disk: synced writes are durable, and a crash keeps a prefix of the others."""

from __future__ import annotations

from dataclasses import dataclass

from manager.raft.core.config import NO_LIMIT
from manager.raft.core.errors import EntriesCompacted
from manager.raft.core.messages import ConfState, Entry, EntryId, HardState, Snapshot
from manager.raft.core.storage import MemoryLog


class DiskFailed(Exception):
    """A write or sync failed: the member must stop, and may not know what is on the disk."""


@dataclass(frozen=True, slots=True)
class LocalSnapshot:
    """A snapshot that a member took of its own applied state, and how many entries it retains."""

    index: int
    conf: ConfState
    data: bytes
    keep_entries: int


@dataclass(frozen=True, slots=True)
class Write:
    """One transaction."""

    hard_state: HardState | None = None
    snapshot: Snapshot | None = None
    entries: tuple[Entry, ...] = ()
    local_snapshot: LocalSnapshot | None = None


def apply_write(log: MemoryLog, write: Write) -> None:
    """Apply a transaction to a log."""
    if write.snapshot is not None:
        log.apply_snapshot(write.snapshot)
    log.append(write.entries)
    if write.hard_state is not None:
        log.set_hard_state(write.hard_state)
    local_snapshot = write.local_snapshot
    if local_snapshot is not None and local_snapshot.index > log.snapshot().meta.index:
        log.create_snapshot(local_snapshot.index, local_snapshot.conf, local_snapshot.data)
        cut = local_snapshot.index - local_snapshot.keep_entries
        if cut >= log.first_index():
            log.compact(cut)


def copy_log(log: MemoryLog) -> MemoryLog:
    """Return an independent copy of a log."""
    hard_state, _ = log.initial_state()
    first, last = log.first_index(), log.last_index()
    entries = log.entries(first, last + 1, NO_LIMIT) if last >= first else []
    try:
        start = EntryId(term=log.term(first - 1), index=first - 1)
    except EntriesCompacted:  # pragma: no cover - a starting point is always known
        start = EntryId(term=0, index=first - 1)
    return MemoryLog(hard_state, log.snapshot(), entries, start)


class Disk:
    """Transactions in order; `sync` makes all of them durable, and a crash keeps some unsynced."""

    def __init__(self, first: Snapshot | None = None) -> None:
        self._durable = MemoryLog()
        if first is not None:
            self._durable.apply_snapshot(first)
            meta = first.meta
            self._durable.set_hard_state(HardState(term=meta.term, vote=0, commit=meta.index))
        self._pending: list[Write] = []
        self.failing = False

    @property
    def unsynced(self) -> int:
        """How many transactions a crash may lose."""
        return len(self._pending)

    def write(self, write: Write) -> None:
        """Buffer a transaction. Errors: DiskFailed."""
        if self.failing:
            raise DiskFailed
        self._pending.append(write)

    def sync(self) -> None:
        """Make every transaction durable. Errors: DiskFailed, which leaves them unsynced."""
        if self.failing:
            raise DiskFailed
        self._keep(len(self._pending))

    def crash(self, surviving: int) -> None:
        """Lose the unsynced transactions, except the first `surviving`."""
        self._keep(surviving)
        self._pending.clear()
        self.failing = False

    def read(self) -> MemoryLog:
        """Return the log that a member reads at startup."""
        assert not self._pending, "read only after a crash"
        return copy_log(self._durable)

    def copy(self) -> MemoryLog:
        """Return the durable content."""
        return copy_log(self._durable)

    def replace(self, content: MemoryLog) -> None:
        """Go back to a copy, after a crash."""
        self._durable = copy_log(content)

    def _keep(self, count: int) -> None:
        for write in self._pending[:count]:
            apply_write(self._durable, write)
        del self._pending[:count]
