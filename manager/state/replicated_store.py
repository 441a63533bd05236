"""The replicated store: views, updates, batches and watches.

Reads never wait: a view is an immutable snapshot of the state. A write is a *change*: a function
that receives a transaction, and runs on the leader. While one Raft entry is being committed, the
waiting changes are batched into the next entry. A single update that turns out to be slow is
undone, and runs again in a thread, so that Raft's heartbeats never wait for it.
"""

from __future__ import annotations

import asyncio
import gc
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from threading import RLock
from typing import Any, Final, TypeVar

from manager.raft.proposals import NotDone, OutcomeUnknown, Proposer
from manager.state.batch_queue import BatchQueue, ChangeBatch
from manager.state.cluster_clock import ClusterClock
from manager.state.core.apply import ApplyResult, StoreEvent, apply
from manager.state.core.codec import FieldReader
from manager.state.core.command import decode_command
from manager.state.core.entry import Change, EntryBuilder, EntryLimits
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot, encode_snapshot
from manager.state.core.state import StoreState, empty_state
from manager.state.core.table_types import T, Table
from manager.state.core.transaction import Transaction
from manager.state.core.watch import MAX_PENDING_EVENTS, Mailbox, Watchers, WatchFilter
from skep.api.errors import SkepError
from skep.process.bursts import BurstCoalescer
from skep.process.time_slice import TimeSlice, postpone_slices, take_next_turn

R = TypeVar("R")

_MAX_VOID_INDEXES: Final = 64
_MAX_FILL_FACTOR: Final = 10
_LARGE_ENTRY_CHANGES: Final = 100
# For burst detection, a client's write counts as three batches from the control loops, which wait
# for each other. Without this weight, the overhead of waking the watchers could slow a client so
# much that it never reaches the write rate at which wake-ups are coalesced.
_UPDATE_WEIGHT: Final = 3


class ReplicatedStore:
    """The cluster's state on this manager, and the only way to change it.

    RaftNode applies committed entries to it. Updates complete only while `run` is running.

    wakeups: coalesces the wake-ups of watchers during a burst of writes.
    """

    def __init__(
        self,
        now_ns: ClusterClock | Callable[[], int],
        limits: EntryLimits | None = None,
        wakeups: BurstCoalescer | None = None,
    ) -> None:
        self._wakeups = wakeups
        self.clock = now_ns if isinstance(now_ns, ClusterClock) else ClusterClock(now_ns)
        self._limits = limits or EntryLimits()
        self._state = empty_state(RLock())
        self._view = View(self._state)
        self._reader = FieldReader()
        self._watchers = Watchers(self._state.version)
        self._queue = BatchQueue(self._limits.max_change_s)
        # Indexes of recent entries that had no effect, because they were built on a stale state.
        self._void_indexes: deque[int] = deque(maxlen=_MAX_VOID_INDEXES)
        self.around_apply: Callable[[int], AbstractContextManager[object]] = nullcontext
        """A hook that wraps the application of each command; it receives the number of changes."""
        self._in_flight_entry: EntryBuilder | None = None
        self._in_flight_batches: list[ChangeBatch] = []
        self._last_commit_s = 0.0
        self._was_bulk_large = False

    def now_ns(self) -> int:
        """Return the cluster time, which does not follow a jump of the clock during a term."""
        return self.clock.now_ns()

    # Reading

    @property
    def version(self) -> int:
        """The version of the current state."""
        return self._state.version

    def view(self) -> View:
        """Return the current state; later commits do not change it."""
        return self._view

    async def read_current(self) -> View:
        """Return a state with all acknowledged changes, which a new leader's `view` may still lack.

        Use it for reads that precede a write transaction. Errors: as `update`.
        """
        await self.update(lambda _: None)
        return self.view()

    def watch(
        self, *filters: WatchFilter[Any], since: int | None = None, limit: int = MAX_PENDING_EVENTS
    ) -> StoreWatch:
        """Watch changes from now on, or after the version `since`. The caller closes the watch.

        To miss nothing, pass the version of a view as `since`, or call `view` and `watch` without
        an await between them. Errors: LaggedBehind if the history starts after `since`.
        """
        return StoreWatch(self._watchers, filters, since, limit, self._wakeups)

    @property
    def watch_delay_s(self) -> float:
        """The maximum delay before watchers are notified of a committed change."""
        return 0.0 if self._wakeups is None else self._wakeups.max_wait_s

    @property
    def history_start(self) -> int:
        """The lowest version that `watch` accepts as `since`."""
        return self._watchers.history_start

    def states_since(self, table: Table[T], object_id: str, version: int) -> list[T]:
        """Return an object's states from `version` until now; [] if the history is too short."""
        current = self.view().rows(table).get(object_id)
        if current is None:
            return []
        if current.meta.version_index == version:
            return [current]
        states = [*self._watchers.replaced_since(table, object_id, version), current]
        return states if states[0].meta.version_index == version else []

    async def dry_run(self, change: Callable[[Transaction], R]) -> R:
        """Run a change in a thread, on a draft of the current state, and commit nothing."""
        await self.read_current()
        return await asyncio.to_thread(self.create_draft().run, change)

    def create_draft(self) -> EntryBuilder:
        """Return a draft of the current state, on which any thread can try changes."""
        return EntryBuilder(self._state, self.now_ns(), self._limits, FieldReader())

    # Writing

    async def update(self, change: Change[R]) -> R:
        """Run a change; return its result once its writes are committed and applied.

        The change may run more than once, and in a thread if it is slow, so it must have no side
        effects outside its transaction. If it raises, nothing is written, and the error is raised
        here. If it writes nothing, the call returns only once its reads are known to be current.
        Errors:  any from the change; ChangeTooLarge; NotDone (including NotLeader): the change was
                 not made; OutcomeUnknown: it may have been made, or may still be; Unavailable.
        """
        batch = ChangeBatch(iter((change,)), is_bulk=False)
        self._queue.add(batch)
        with postpone_slices():
            results: list[R] = await batch.future
        return results[0]

    async def batch(self, changes: Iterable[Change[R]]) -> list[R]:
        """Run many changes in order, in as few entries as possible; return their results.

        Each change is atomic, the batch is not: if one raises, the changes before it are committed,
        the rest are skipped, and its error is raised here. Calls to `update` take priority over
        a batch, even if they are made later.
        Errors:  as `update`.
        """
        batch = ChangeBatch(iter(changes), is_bulk=True)
        self._queue.add(batch)
        return await batch.future

    async def run(self, proposer: Proposer) -> None:
        """Commit waiting changes until cancelled; then fail the remaining ones."""
        try:
            while True:
                await self._queue.wait()
                if self._was_bulk_large and not self._queue.has_updates:
                    await take_next_turn()  # a write may have arrived during the last entry
                await self._commit(proposer)
        finally:
            self._queue.close()

    async def _commit(self, proposer: Proposer) -> None:
        """Build an entry from the waiting changes, propose it, and report the outcome."""
        base = self._state
        if slow := self._queue.pop_slow():
            builder = await self._run_in_thread(slow)
        else:
            builder = EntryBuilder(base, self.now_ns(), self._limits, self._reader)
        # If commits are slow, small entries would lower throughput without reducing latency.
        base_fill_s = self._limits.max_fill_s
        fill_s = min(max(base_fill_s, self._last_commit_s / 3), base_fill_s * _MAX_FILL_FACTOR)
        batches = ([slow] if slow else []) + self._queue.fill_entry(builder, TimeSlice(fill_s))
        self._in_flight_batches = batches
        if not batches:
            return
        started_s = time.monotonic()
        try:
            took_effect = await self._propose_entry(proposer, builder, base)
        except SkepError as error:
            for batch in batches:
                batch.fail(error)
            return
        except BaseException:
            for batch in batches:
                batch.fail(OutcomeUnknown())
            raise
        self._record_commit(builder.change_count, time.monotonic() - started_s)
        for batch in batches:
            if took_effect:
                batch.mark_committed()
            else:
                batch.retry()
        self._queue.requeue([batch for batch in batches if not batch.future.done()])
        if builder.is_empty and self._queue:
            await asyncio.sleep(0)  # a single manager confirms reads without yielding

    def _record_commit(self, change_count: int, duration_s: float) -> None:
        """Record the measures that pace the next bulk entry."""
        if self._in_flight_batches[-1].is_bulk:
            self._was_bulk_large = change_count >= _LARGE_ENTRY_CHANGES
        if not self._queue.has_skipped_bulk:
            self._last_commit_s = duration_s

    async def _run_in_thread(self, batch: ChangeBatch) -> EntryBuilder:
        """Run a slow update as the first change of a new entry, blocking writes but not reads."""
        builder = self.create_draft()
        try:
            await asyncio.to_thread(batch.run_next, builder)
        except BaseException:
            batch.fail(NotDone("this manager is stopping"))
            raise
        return builder

    async def _propose_entry(
        self, proposer: Proposer, builder: EntryBuilder, base: StoreState
    ) -> bool:
        """Propose the entry; return False if it had no effect because `base` was stale."""
        if builder.is_empty:
            await proposer.read_barrier()
            return self._state is base
        data = builder.encode()
        self._in_flight_entry = builder
        try:
            index = await proposer.propose(data)
        finally:
            self._in_flight_entry = None
        return index not in self._void_indexes

    # Implementation of `StateMachine`

    def apply(self, index: int, data: bytes) -> None:
        """Apply a committed command. Errors: UnreadableState; the manager must then stop."""
        adopted = self._adopt(index, data)
        applied = adopted or self._apply(index, data)
        if applied.is_void:
            self._void_indexes.append(index)
        self._state, self._view = applied.state, View(applied.state)
        weight = 1
        if applied is adopted:
            if applied.events:
                self.clock.last_entry_ns = applied.events[0].time_ns
            # The entry is applied, so the callers need not wait for `propose` to return.
            for batch in self._in_flight_batches:
                batch.mark_committed()
                weight = weight if batch.is_bulk else _UPDATE_WEIGHT
        if self._wakeups is not None:
            self._wakeups.count_event(time.monotonic(), weight)
        self._watchers.publish(index, applied.events)

    def _adopt(self, index: int, data: bytes) -> ApplyResult | None:
        """If this manager built the entry, reuse the builder's result instead of decoding it."""
        if self._in_flight_entry is None:
            return None
        with self.around_apply(self._in_flight_entry.change_count):
            return self._in_flight_entry.adopt(self._state, index, data)

    def _apply(self, index: int, data: bytes) -> ApplyResult:
        command = decode_command(data)
        if command.sequence == self._state.sequence + 1:
            self.clock.observe(command.time_ns)
        with self.around_apply(len(command.changes)):
            return apply(self._state, command, index, self._reader)

    def snapshot(self) -> Iterator[bytes]:
        """Return a snapshot as an iterator of chunks, some empty, that any thread may consume."""
        return encode_snapshot(self._state)

    def load(self, chunks: Iterable[bytes]) -> Callable[[int], None]:
        """Read a snapshot, in any thread; return a function that installs it at a log index.

        Installing it makes all watchers resync.
        Errors:  UnreadableState, which leaves the state unchanged.
        """
        # Hide the loaded objects from the garbage collector: they have no cycles, and scanning
        # them would pause every thread.
        gc.collect(1)
        gc.disable()
        try:
            state = decode_snapshot(chunks, FieldReader(), RLock())
            gc.freeze()
        finally:
            gc.enable()
        return partial(self._install, state)

    def _install(self, state: StoreState, index: int) -> None:
        assert state.version <= index, "a snapshot cannot be newer than its index"
        self._state, self._view = state, View(state)
        self._watchers.restart(state.version)


class StoreWatch:
    """Committed changes; each item is the list of one command's events.

    `with store.watch(...) as changes: async for events in changes: ...`
    Errors:  LaggedBehind during iteration; the caller must then reread the state and watch again.
    """

    def __init__(
        self,
        watchers: Watchers,
        filters: tuple[WatchFilter[Any], ...],
        since: int | None,
        limit: int,
        wakeups: BurstCoalescer | None,
    ) -> None:
        self._watchers = watchers
        self._wakeup = asyncio.Event()
        wake = self._wakeup.set if wakeups is None else partial(wakeups.call, self._wakeup.set)
        self._mailbox: Mailbox = watchers.add(filters, wake, since=since, limit=limit)

    def __enter__(self) -> StoreWatch:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __aiter__(self) -> StoreWatch:
        return self

    async def __anext__(self) -> list[StoreEvent]:
        while not (events := self.poll()):
            self._wakeup.clear()
            await self._wakeup.wait()
        return events

    async def wait_for_change(self, timeout_s: float) -> None:
        """Wait for a change or the time-out, and drop all events, for a caller that rereads."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await anext(self)
        while self.poll():
            pass

    def poll(self) -> list[StoreEvent]:
        """Return the next list of events without waiting; [] if there is none."""
        return self._mailbox.take()

    def close(self) -> None:
        """Stop the watch."""
        self._watchers.remove(self._mailbox)
