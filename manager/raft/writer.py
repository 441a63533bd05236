"""Write Raft's entries, hard state and snapshots to disk, in order.

Writes that arrive during an fsync are merged into the next batch (group commit). A batch's
responses are sent only once it is durable. A leader sends its appends without waiting for its own
write, since a follower's copy counts towards the quorum just as the leader's does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from manager.raft.core.errors import LogForked
from manager.raft.core.messages import FORKED, Entry, HardState, Message, Snapshot, SnapshotMeta
from manager.raft.core.storage import MemoryLog
from manager.raft.storage.interface import RaftStorage, StoredSnapshot, WriteBatch


class LogWriter:
    """Handles messages of kind STORAGE_APPEND."""

    def __init__(
        self,
        storage: RaftStorage,
        cache: MemoryLog,
        hard_state: HardState,
        take_staged_snapshot: Callable[[SnapshotMeta], StoredSnapshot],
        deliver: Callable[[Message], None],
        restore: Callable[[StoredSnapshot], Awaitable[None]],
        on_responded: Callable[[], None],
    ) -> None:
        """Create a writer.

        cache:                 the log in memory, updated after each write to disk.
        take_staged_snapshot:  returns a received snapshot whose chunks are already on disk.
        restore:               loads a received snapshot into the state machine, once it is durable
                               and before its responses are sent.
        on_responded:          called when the responses to a write have been delivered.
        """
        self._storage = storage
        self._cache = cache
        self._written_hard_state = self._latest_hard_state = hard_state
        self._take_staged_snapshot = take_staged_snapshot
        self._deliver = deliver
        self._restore = restore
        self._on_responded = on_responded
        self._queue: list[Message] = []
        self._has_work = asyncio.Event()
        self._is_writing = False
        self._is_commit_due = False

    @property
    def is_busy(self) -> bool:
        """Whether a write is queued or in progress."""
        return self._is_writing or bool(self._queue)

    def put(self, message: Message) -> None:
        """Queue a message. Respond immediately if it needs no write and none is pending.

        A new commit index alone causes no write, but is stored with the next write. This is
        required: after a conf change, a member may acknowledge an entry only if it will still know
        after a crash that the change was committed.
        """
        self._latest_hard_state = message.get_hard_state() or self._latest_hard_state
        if self.is_busy or self._needs_write(message):
            self._queue.append(message)
            self._has_work.set()
        else:
            self._respond(message)

    def store_commit_index(self) -> None:
        """Write the commit index soon, even if nothing else needs a write."""
        self._is_commit_due = True
        self._has_work.set()

    async def run(self) -> None:
        """Write until cancelled. Errors: LogFailed; LogForked, once that is stored."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            messages, self._queue = self._queue, []
            self._is_writing = True
            await self._write(messages)
            self._is_writing = False
            for message in messages:
                self._respond(message)
            self._on_responded()

    async def _write(self, messages: Sequence[Message]) -> None:
        is_commit_due, self._is_commit_due = self._is_commit_due, False
        if not is_commit_due and not any(self._needs_write(message) for message in messages):
            return
        snapshot, entries = merge_writes(messages)
        stored = self._take_staged_snapshot(snapshot.meta) if snapshot else None
        hard_state = self._latest_hard_state
        await self._storage.write(
            WriteBatch(entries=entries, hard_state=hard_state, snapshot=stored)
        )
        if hard_state.floor == FORKED:
            raise LogForked
        self._written_hard_state = hard_state
        self._cache.set_hard_state(hard_state)
        if snapshot and stored:
            self._cache.apply_snapshot(snapshot)
            await self._restore(stored)
        self._cache.append(entries)

    def _needs_write(self, message: Message) -> bool:
        if message.entries or message.snapshot:
            return True
        hard_state = message.get_hard_state()
        return hard_state is not None and hard_state.needs_sync_after(self._written_hard_state)

    def _respond(self, message: Message) -> None:
        for response in message.responses:
            self._deliver(response)


def merge_writes(messages: Sequence[Message]) -> tuple[Snapshot | None, list[Entry]]:
    """Merge several writes into one: the last snapshot, and the entries after it.

    Where entries overlap, the later write truncates the earlier write.
    """
    snapshot: Snapshot | None = None
    entries: list[Entry] = []
    for message in messages:
        if message.snapshot:
            snapshot, entries = message.snapshot, []
        if message.entries:
            if entries:
                overlap = message.entries[0].index - entries[0].index
                del entries[max(overlap, 0) :]
            entries.extend(message.entries)
    return snapshot, entries
