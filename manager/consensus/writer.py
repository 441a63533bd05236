"""Write Raft's entries, hard state and snapshots to disk, in order.

While one batch is being written, later ones wait and are then written together: many proposals
share an fsync. A batch's responses are sent only once it is durable. A leader sends its appends
before its own write, since a follower's copy counts towards the quorum just as its own does.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from manager.core.raft.memory_log import MemoryLog
from manager.core.raft.messages import Entry, HardState, Message, Snapshot, SnapshotMeta
from manager.ports.raft_storage import RaftStorage, StoredSnapshot, WriteBatch

Deliver = Callable[[Message], None]


class LogWriter:
    """Handles messages of kind STORAGE_APPEND."""

    def __init__(
        self,
        log: RaftStorage,
        cache: MemoryLog,
        hard_state: HardState,
        staged: Callable[[SnapshotMeta], StoredSnapshot],
        deliver: Deliver,
        restore: Callable[[StoredSnapshot], Awaitable[None]],
        on_responded: Callable[[], None],
    ) -> None:
        """Create a writer.

        cache:         the log in memory, updated after each write to disk.
        staged:        returns the staged chunks of a received snapshot.
        restore:       loads a received snapshot into the state machine, once it is durable and
                       before its responses are sent.
        on_responded:  called when the responses to a write have been delivered.
        """
        self._log = log
        self._cache = cache
        self._written = self._latest = hard_state
        self._staged = staged
        self._deliver = deliver
        self._restore = restore
        self._on_responded = on_responded
        self._waiting: list[Message] = []
        self._has_work = asyncio.Event()
        self._is_writing = False

    def put(self, message: Message) -> None:
        """Queue a message. Respond immediately if it needs no write and none is pending.

        A commit index alone causes no write, but is stored with the next one. That is required:
        after a change of membership, a member may only acknowledge an entry if it will still know
        of the change after a crash.
        """
        if message.term:
            self._latest = HardState(term=message.term, vote=message.vote, commit=message.commit)
        if self._is_writing or self._waiting or self._needs_write(message):
            self._waiting.append(message)
            self._has_work.set()
        else:
            self._respond(message)

    async def run(self) -> None:
        """Write until cancelled. Errors: LogFailed."""
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            messages, self._waiting = self._waiting, []
            self._is_writing = True
            await self._write(messages)
            self._is_writing = False
            for message in messages:
                self._respond(message)
            self._on_responded()

    async def _write(self, messages: Sequence[Message]) -> None:
        if not any(self._needs_write(message) for message in messages):
            return
        snapshot, entries = merge(messages)
        stored = self._staged(snapshot.meta) if snapshot else None
        hard_state = self._latest
        await self._log.write(WriteBatch(entries=entries, hard_state=hard_state, snapshot=stored))
        self._written = hard_state
        self._cache.set_hard_state(hard_state)
        if snapshot and stored:
            self._cache.apply_snapshot(snapshot)
            await self._restore(stored)
        self._cache.append(entries)

    def _needs_write(self, message: Message) -> bool:
        if message.entries or message.snapshot:
            return True
        written = (self._written.term, self._written.vote)
        return message.term != 0 and (message.term, message.vote) != written

    def _respond(self, message: Message) -> None:
        for response in message.responses:
            self._deliver(response)


def merge(messages: Sequence[Message]) -> tuple[Snapshot | None, list[Entry]]:
    """Merge several writes into one: the last snapshot, and the entries after it.

    Entries replace all earlier entries from their first index on.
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
