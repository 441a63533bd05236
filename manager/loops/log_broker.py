"""Connect readers of task logs with the nodes that have them.

A reading is a client's request. Each has a bounded pipe: a slow reader slows down the nodes, but
only in what they send to it; a reader that stalls is dropped.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType

import structlog

from api.errors import NotFound, SkepError
from api.frames import Stream, pack_frame
from api.ids import new_object_id
from api.types.logs import LogOptions, LogPosition
from manager.core.logs.selection import LogSelector, describe_incomplete_log
from manager.core.objects.task import Task
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action
from manager.core.store.query import View
from manager.core.store.tables import TASKS
from manager.core.store.watch import WatchFilter
from manager.loops.agent_sessions import AgentSessions
from manager.loops.controller import NEVER, run_controller
from manager.loops.pipe import Pipe, ReaderStalled
from manager.ports.outcomes import NotLeader
from manager.ports.store import Store
from process.clock import Clock

log = structlog.get_logger(__name__)

PIPE_BYTES = 1 << 20
STALL_TIMEOUT_S = 60.0
_STALLED = "Error grabbing logs: the reader did not keep up, and was dropped\n"


class NobodyReads(NotFound):
    """The reading has ended."""

    def __init__(self) -> None:
        super().__init__("the reader of these logs is gone")


@dataclass(frozen=True, slots=True)
class SubscriptionMessage:
    """An order for a node: begin, extend, continue or end a reading.

    positions: where to continue in the logs of tasks.
    """

    reading_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class PublishedLogs:
    """Frames of a reading from a node, with the position in each task's log.

    problem: the reason why a task's log cannot be read.
    """

    reading_id: str
    session_id: str
    data: bytes = b""
    problem: str = ""
    task_id: str = ""
    position: LogPosition | None = None


@dataclass(frozen=True, slots=True)
class LogChunk:
    """The next part for a reader, with the positions in the tasks' logs."""

    data: bytes
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


class LogBroker:
    """Readings of one term of leadership."""

    def __init__(self, store: Store, clock: Clock, sessions: AgentSessions) -> None:
        self._store = store
        self._clock = clock
        self._sessions = sessions
        self._readings: dict[str, _Subscription] = {}
        self._nodes: dict[str, _Listener] = {}

    async def run(self) -> None:
        """Extend readings to new tasks, until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(TASKS))

    def resync(self, view: View) -> None:
        """Extend all following readings."""
        for reading in self._readings.values():
            if reading.options.follow:
                self._ask(reading, reading.selection.tasks(view))

    def on_event(self, event: StoreEvent) -> None:
        """Extend following readings to a newly assigned task; drop it when it is deleted."""
        for reading in self._readings.values():
            if not reading.options.follow or not reading.selection.has(event.object):
                continue
            if event.action is Action.REMOVE:
                reading.forget(event.object)
            else:
                self._ask(reading, [event.object])

    async def reconcile(self) -> float:
        """Do nothing: orders are sent at once."""
        return NEVER

    def close(self) -> None:
        """End all readings: this manager has lost leadership."""
        for reading in self._readings.values():
            reading.is_deposed = True
            reading.pipe.end()

    async def read(
        self,
        selection: LogSelector,
        options: LogOptions,
        positions: Mapping[str, LogPosition] = MappingProxyType({}),
    ) -> AsyncGenerator[LogChunk, None]:
        """Yield the nodes' output to its end; a following reading ends when its reader leaves.

        positions: where to continue in the logs of tasks.
        Errors:  NotLeader when leadership is lost.
        """
        reading = _Subscription(new_object_id(), selection, options, positions=dict(positions))
        self._readings[reading.id] = reading
        try:
            self._ask(reading, selection.tasks(self._store.view()))
            reading.end_if_whole()
            while (data := await reading.pipe.read()) is not None:
                # The pipe is empty, so the reader has everything up to these positions.
                yield LogChunk(data, reading.moved())
            if reading.is_deposed:
                raise NotLeader
            if reading.last_word:
                yield LogChunk(pack_frame(Stream.SYSTEM, reading.last_word.encode()))
        finally:
            reading.pipe.end()
            del self._readings[reading.id]
            for node_id in reading.asked:
                if (listener := self._nodes.get(node_id)) is not None:
                    listener.order(SubscriptionMessage(reading.id, options, is_close=True))

    async def listen(self, node_id: str, session_id: str) -> AsyncIterator[SubscriptionMessage]:
        """Yield orders for a node, while its session lasts.

        Errors:  NoSession at its end; NotLeader when leadership is lost.
        """
        listener = _Listener(session_id)
        self._sessions.attach(node_id, session_id, listener.close)
        if node_id in self._nodes:
            self._lose(node_id)
        self._nodes[node_id] = listener
        try:
            for reading in self._readings.values():
                self._ask_again(reading, node_id)
            while True:
                for order in await listener.orders():
                    yield order
        finally:
            if self._nodes.get(node_id) is listener:
                del self._nodes[node_id]
                self._lose(node_id)

    async def take_sent(self, node_id: str, pieces: AsyncIterator[PublishedLogs]) -> None:
        """Receive a node's output for one order of a reading. Errors: NobodyReads."""
        piece: PublishedLogs | None = None
        problem = f"node {node_id} stopped sending"
        try:
            async for piece in pieces:
                await self._publish(node_id, piece)
            problem = ""
        finally:
            if piece is not None and self._is_of_session(node_id, piece.session_id):
                reading = self._readings.get(piece.reading_id)
                if reading is not None:
                    reading.finish(node_id, problem)

    async def _publish(self, node_id: str, piece: PublishedLogs) -> None:
        reading = self._readings.get(piece.reading_id)
        if (
            reading is None
            or node_id not in reading.asked
            or reading.is_over
            or not self._is_of_session(node_id, piece.session_id)
        ):
            raise NobodyReads
        if piece.problem:
            reading.problems.append(piece.problem)
        if not piece.data:
            return
        try:
            await reading.pipe.write(piece.data)
        except ReaderStalled as error:
            log.warning("logs.reader_dropped", reading_id=piece.reading_id)
            reading.fail(_STALLED)
            raise NobodyReads from error
        if piece.position is not None and piece.task_id in reading.asked[node_id]:
            reading.positions[piece.task_id] = piece.position
            reading.fresh.add(piece.task_id)

    def _is_of_session(self, node_id: str, session_id: str) -> bool:
        """Return whether output belongs to the session in which the order was sent."""
        listener = self._nodes.get(node_id)
        return listener is not None and listener.session_id == session_id

    def _lose(self, node_id: str) -> None:
        for reading in self._readings.values():
            reading.lose(node_id)

    def _ask(self, reading: _Subscription, tasks: Iterable[Task]) -> None:
        """Order the logs of tasks that were not ordered yet, with one order per node."""
        fresh: dict[str, list[str]] = {}
        for task in tasks:
            asked = reading.asked.setdefault(task.node_id, set())
            if task.id not in asked:
                asked.add(task.id)
                fresh.setdefault(task.node_id, []).append(task.id)
        for node_id, task_ids in fresh.items():
            if node_id in self._nodes:
                self._order(reading, node_id, task_ids)
            else:
                reading.miss(node_id)

    def _ask_again(self, reading: _Subscription, node_id: str) -> None:
        """Order the rest of the logs from a node that has returned."""
        if not reading.asked.get(node_id) or not reading.options.follow:
            return
        self._order(reading, node_id, sorted(reading.asked[node_id]))

    def _order(self, reading: _Subscription, node_id: str, task_ids: Sequence[str]) -> None:
        positions = {id_: reading.positions[id_] for id_ in task_ids if id_ in reading.positions}
        order = SubscriptionMessage(
            reading.id, reading.options, tuple(task_ids), positions=positions
        )
        reading.pending[node_id] = reading.pending.get(node_id, 0) + 1
        self._nodes[node_id].order(order)


@dataclass(slots=True)
class _Subscription:
    """One client's reading.

    asked: tasks by node; pending: number of incomplete orders by node; positions: where the log of
    each task has been sent to; fresh: tasks whose new position the reader has not got yet;
    last_word: final message to the reader; is_deposed: this manager has lost leadership.
    """

    id: str
    selection: LogSelector
    options: LogOptions
    pipe: Pipe = field(default_factory=lambda: Pipe(PIPE_BYTES, STALL_TIMEOUT_S))
    asked: dict[str, set[str]] = field(default_factory=dict)
    pending: dict[str, int] = field(default_factory=dict)
    positions: dict[str, LogPosition] = field(default_factory=dict)
    fresh: set[str] = field(default_factory=set)
    problems: list[str] = field(default_factory=list)
    last_word: str = ""
    is_deposed: bool = False

    @property
    def is_over(self) -> bool:
        """Return whether the reading accepts no more output."""
        return bool(self.last_word) or self.is_deposed

    def moved(self) -> Mapping[str, LogPosition]:
        """Return the positions that are new since the last time."""
        fresh, self.fresh = self.fresh, set()
        return {task_id: self.positions[task_id] for task_id in fresh}

    def forget(self, task: Task) -> None:
        """Drop a deleted task: a long reading sees many."""
        self.asked.get(task.node_id, set()).discard(task.id)
        self.positions.pop(task.id, None)
        self.fresh.discard(task.id)

    def miss(self, node_id: str) -> None:
        """Record that a node is away; readers that follow wait for it."""
        if not self.options.follow:
            self.problems.append(f"node {node_id} is not available")

    def lose(self, node_id: str) -> None:
        """Record that a node was given up; output that it has not sent is lost."""
        if self.pending.pop(node_id, 0):
            self.miss(node_id)
            self.end_if_whole()

    def finish(self, node_id: str, problem: str) -> None:
        """Record that a node completed an order, or why it failed."""
        if problem:
            self.problems.append(problem)
        left = self.pending.pop(node_id, 0) - 1
        if left > 0:
            self.pending[node_id] = left
        self.end_if_whole()

    def end_if_whole(self) -> None:
        if not self.options.follow and not self.pending:
            if self.problems and not self.last_word:
                self.last_word = describe_incomplete_log(dict.fromkeys(self.problems))
            self.pipe.end()

    def fail(self, word: str) -> None:
        self.last_word = word
        self.pipe.end()


class _Listener:
    """Orders that are still to be sent to a node, in one session."""

    def __init__(self, session_id: str) -> None:
        self.session_id = session_id
        self._orders: list[SubscriptionMessage] = []
        self._end: SkepError | None = None
        self._woken = asyncio.Event()

    def order(self, order: SubscriptionMessage) -> None:
        self._orders.append(order)
        self._woken.set()

    def close(self, why: SkepError) -> None:
        self._end = why
        self._woken.set()

    async def orders(self) -> list[SubscriptionMessage]:
        """Return the next orders. Errors: why the session ended."""
        await self._woken.wait()
        self._woken.clear()
        if self._end is not None:
            raise self._end
        orders, self._orders = self._orders, []
        return orders
