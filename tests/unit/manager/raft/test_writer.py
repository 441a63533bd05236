"""The log writer: batching, skipped writes, and the order of responses."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest_asyncio

from manager.raft.core.messages import (
    LOCAL_APPEND,
    Entry,
    HardState,
    Message,
    MessageKind,
    Snapshot,
    SnapshotMeta,
)
from manager.raft.log_cache import LogCache
from manager.raft.storage.interface import StoredSnapshot
from manager.raft.writer import LogWriter, merge_writes
from tests.fakes.raft_log import FakeLog


def entry(index: int, term: int = 1) -> Entry:
    return Entry(term=term, index=index)


EMPTY_STATE = HardState()


def storage_append(
    *entries: Entry, state: HardState = EMPTY_STATE, reply_index: int = 0
) -> Message:
    """Return a STORAGE_APPEND message whose response has the index `reply_index`."""
    reply = Message(kind=MessageKind.APPEND_REPLY, to=2, index=reply_index)
    return Message(
        kind=MessageKind.STORAGE_APPEND,
        to=LOCAL_APPEND,
        term=state.term,
        vote=state.vote,
        commit=state.commit,
        entries=entries,
        responses=(reply,) if reply_index else (),
    )


class WriterHarness:
    """A writer, its log, and the indexes of its responses."""

    def __init__(self) -> None:
        self.log = FakeLog()
        self.log.hard_state = HardState(term=1, vote=1)
        self.replies: list[int] = []
        self.restored: list[StoredSnapshot] = []
        self.cache = LogCache(self.log.stored())
        self.writer = LogWriter(
            self.log,
            self.cache,
            self.log.hard_state,
            lambda meta: StoredSnapshot(meta=meta, chunk_count=1, handle=9),
            lambda message: self.replies.append(message.index),
            self._restore,
            lambda: None,
        )

    async def _restore(self, snapshot: StoredSnapshot) -> None:
        self.restored.append(snapshot)

    async def settle(self) -> None:
        """Run the event loop until the writer is idle."""
        for _ in range(20):
            await asyncio.sleep(0)


@pytest_asyncio.fixture
async def harness() -> AsyncIterator[WriterHarness]:
    """Yield a running writer."""
    instance = WriterHarness()
    running = asyncio.create_task(instance.writer.run())
    yield instance
    running.cancel()


async def test_responses_wait_for_the_disk(harness: WriterHarness) -> None:
    harness.log.hold()
    harness.writer.put(storage_append(entry(1), reply_index=1))
    await harness.settle()
    assert harness.replies == []

    harness.log.release()
    await harness.settle()
    assert harness.replies == [1]
    assert harness.cache.last_index() == 1


async def test_appends_during_a_write_share_one_batch(harness: WriterHarness) -> None:
    harness.log.hold()
    for index in range(1, 6):
        harness.writer.put(storage_append(entry(index), reply_index=index))
        await harness.settle()
    harness.log.release()
    await harness.settle()

    assert [len(batch.entries) for batch in harness.log.batches] == [1, 4]
    assert harness.replies == [1, 2, 3, 4, 5]


async def test_commit_index_is_written_only_with_the_next_batch(harness: WriterHarness) -> None:
    """A member that acknowledges entries after a membership change must remember that change."""
    harness.writer.put(storage_append(entry(1)))
    await harness.settle()
    harness.writer.put(storage_append(state=HardState(term=1, vote=1, commit=1), reply_index=7))
    assert harness.replies == [7]
    assert len(harness.log.batches) == 1

    harness.writer.put(storage_append(entry(2)))
    await harness.settle()
    assert harness.log.hard_state.commit == 1


async def test_commit_index_is_written_on_request(harness: WriterHarness) -> None:
    harness.writer.put(storage_append(entry(1)))
    await harness.settle()
    harness.writer.put(storage_append(state=HardState(term=1, vote=1, commit=1)))

    harness.writer.store_commit_index()
    await harness.settle()

    assert harness.log.hard_state.commit == 1


async def test_response_without_a_write_waits_for_earlier_writes(
    harness: WriterHarness,
) -> None:
    harness.log.hold()
    harness.writer.put(storage_append(entry(1), reply_index=1))
    await harness.settle()
    harness.writer.put(storage_append(reply_index=2))
    await harness.settle()
    assert harness.replies == []

    harness.log.release()
    await harness.settle()
    assert harness.replies == [1, 2]


async def test_vote_is_written_before_it_is_sent(harness: WriterHarness) -> None:
    harness.log.hold()
    harness.writer.put(storage_append(state=HardState(term=2, vote=3), reply_index=1))
    await harness.settle()
    assert harness.replies == []

    harness.log.release()
    await harness.settle()
    assert harness.log.hard_state == HardState(term=2, vote=3)


async def test_received_snapshot_is_restored_before_it_is_acknowledged(
    harness: WriterHarness,
) -> None:
    snapshot = Snapshot(meta=SnapshotMeta(index=40, term=1))
    message = Message(
        kind=MessageKind.STORAGE_APPEND,
        snapshot=snapshot,
        responses=(Message(kind=MessageKind.APPEND_REPLY, to=2, index=40),),
    )

    harness.writer.put(message)
    await harness.settle()

    assert [stored.meta for stored in harness.restored] == [snapshot.meta]
    assert harness.replies == [40]
    assert harness.cache.last_index() == 40


def test_merged_entries_replace_from_their_first_index_on() -> None:
    first = storage_append(entry(5), entry(6), entry(7))
    second = storage_append(entry(6, term=2))
    third = storage_append(entry(4, term=3))

    assert (None, [entry(5), entry(6, term=2)]) == merge_writes([first, second])
    assert (None, [entry(4, term=3)]) == merge_writes([first, second, third])


def test_merged_snapshot_drops_the_entries_before_it() -> None:
    snapshot = Snapshot(meta=SnapshotMeta(index=9, term=2))
    received = Message(kind=MessageKind.STORAGE_APPEND, snapshot=snapshot)

    merged = merge_writes([storage_append(entry(5)), received, storage_append(entry(10, term=2))])

    assert (snapshot, [entry(10, term=2)]) == merged
