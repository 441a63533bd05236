"""The log broker: connects clients that read task logs with the nodes that hold them.

A subscription is one `docker service logs` request; the protocol calls its id `reading_id`. Each
has its own bounded pipe, so a slow reader applies backpressure only to its own subscription. A
stalled reader is dropped. Subscriptions reach the nodes through `NodeBroker`.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType

import structlog

from api.errors import NotFound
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
from manager.loops.controller import NEVER, run_controller
from manager.loops.pipe import Pipe, ReaderStalled
from manager.ports.outcomes import NotLeader
from manager.store.replicated_store import ReplicatedStore
from manager.tunnel.broker import NodeBroker
from manager.tunnel.core.orders import SubscriptionMessage
from process.clock import Clock

log = structlog.get_logger(__name__)

PIPE_BYTES = 1 << 20
STALL_TIMEOUT_S = 60.0
_STALLED_MESSAGE = "Error grabbing logs: the reader did not keep up, and was dropped\n"


class NobodyReads(NotFound):
    """The subscription has ended."""

    def __init__(self) -> None:
        super().__init__("the reader of these logs is gone")


@dataclass(frozen=True, slots=True)
class PublishedLogs:
    """Log frames that a node publishes, with the position in the task's log.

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
    """The next output for a reader, with the positions in the tasks' logs."""

    data: bytes
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


class LogBroker:
    """The log subscriptions of one term of leadership."""

    def __init__(self, store: ReplicatedStore, clock: Clock, nodes: NodeBroker) -> None:
        self._store = store
        self._clock = clock
        self._nodes = nodes
        self._subscriptions: dict[str, _Subscription] = {}
        nodes.add_observer(self)

    async def run(self) -> None:
        """Extend subscriptions to new tasks, until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(TASKS))

    def resync(self, view: View) -> None:
        """Add any missing tasks to the subscriptions in follow mode."""
        for subscription in self._subscriptions.values():
            if subscription.options.follow:
                self._subscribe(subscription, subscription.selector.tasks(view))

    def on_event(self, event: StoreEvent) -> None:
        """Add a newly assigned task to subscriptions in follow mode; drop a deleted task."""
        for subscription in self._subscriptions.values():
            if not subscription.options.follow or not subscription.selector.matches(event.object):
                continue
            if event.action is Action.REMOVE:
                subscription.drop_task(event.object)
            else:
                self._subscribe(subscription, [event.object])

    async def reconcile(self) -> float:
        """Do nothing: messages are sent immediately."""
        return NEVER

    def close(self) -> None:
        """End all subscriptions: this manager has lost leadership."""
        for subscription in self._subscriptions.values():
            subscription.is_leadership_lost = True
            subscription.pipe.end()

    async def read(
        self,
        selector: LogSelector,
        options: LogOptions,
        positions: Mapping[str, LogPosition] = MappingProxyType({}),
    ) -> AsyncGenerator[LogChunk, None]:
        """Yield the selected logs until they end, or in follow mode until the reader disconnects.

        positions: the log position from which to resume, by task id.
        Errors:  NotLeader when leadership is lost.
        """
        subscription = _Subscription(new_object_id(), selector, options, positions=dict(positions))
        self._subscriptions[subscription.id] = subscription
        try:
            self._subscribe(subscription, selector.tasks(self._store.view()))
            subscription.end_if_complete()
            while (data := await subscription.pipe.read()) is not None:
                # The pipe is empty, so the reader has everything up to these positions.
                yield LogChunk(data, subscription.take_new_positions())
            if subscription.is_leadership_lost:
                raise NotLeader
            if subscription.final_message:
                yield LogChunk(pack_frame(Stream.SYSTEM, subscription.final_message.encode()))
        finally:
            subscription.pipe.end()
            del self._subscriptions[subscription.id]
            for node_id in subscription.tasks_by_node:
                self._nodes.send(
                    node_id, SubscriptionMessage(subscription.id, options, is_close=True)
                )

    def on_node_connected(self, node_id: str) -> None:
        """Resume the subscriptions in follow mode on a node that has reconnected."""
        for subscription in self._subscriptions.values():
            task_ids = subscription.tasks_by_node.get(node_id)
            if task_ids and subscription.options.follow:
                self._send_subscription(subscription, node_id, sorted(task_ids))

    def on_node_lost(self, node_id: str) -> None:
        """Stop waiting for the output of a node that has disconnected."""
        for subscription in self._subscriptions.values():
            subscription.on_node_lost(node_id)

    async def publish(self, node_id: str, messages: AsyncIterator[PublishedLogs]) -> None:
        """Receive a node's output for one subscription message. Errors: NobodyReads."""
        message: PublishedLogs | None = None
        problem = f"node {node_id} stopped sending"
        try:
            async for message in messages:
                await self._publish_message(node_id, message)
            problem = ""
        finally:
            if message is not None and self._nodes.is_current_session(node_id, message.session_id):
                subscription = self._subscriptions.get(message.reading_id)
                if subscription is not None:
                    subscription.finish(node_id, problem)

    async def _publish_message(self, node_id: str, message: PublishedLogs) -> None:
        subscription = self._subscriptions.get(message.reading_id)
        if (
            subscription is None
            or node_id not in subscription.tasks_by_node
            or subscription.is_closed
            or not self._nodes.is_current_session(node_id, message.session_id)
        ):
            raise NobodyReads
        if message.problem:
            subscription.error_messages.append(message.problem)
        if not message.data:
            return
        try:
            await subscription.pipe.write(message.data)
        except ReaderStalled as error:
            log.warning("logs.reader_dropped", reading_id=message.reading_id)
            subscription.fail(_STALLED_MESSAGE)
            raise NobodyReads from error
        if message.position is not None and message.task_id in subscription.tasks_by_node[node_id]:
            subscription.positions[message.task_id] = message.position
            subscription.advanced_tasks.add(message.task_id)

    def _subscribe(self, subscription: _Subscription, tasks: Iterable[Task]) -> None:
        """Subscribe to the tasks that are new to the subscription, with one message per node."""
        new_tasks: dict[str, list[str]] = {}
        for task in tasks:
            subscribed = subscription.tasks_by_node.setdefault(task.node_id, set())
            if task.id not in subscribed:
                subscribed.add(task.id)
                new_tasks.setdefault(task.node_id, []).append(task.id)
        for node_id, task_ids in new_tasks.items():
            if self._nodes.is_listening(node_id):
                self._send_subscription(subscription, node_id, task_ids)
            else:
                subscription.on_node_unavailable(node_id)

    def _send_subscription(
        self, subscription: _Subscription, node_id: str, task_ids: Sequence[str]
    ) -> None:
        positions = {
            id_: subscription.positions[id_] for id_ in task_ids if id_ in subscription.positions
        }
        message = SubscriptionMessage(
            subscription.id, subscription.options, tuple(task_ids), positions=positions
        )
        subscription.pending_by_node[node_id] = subscription.pending_by_node.get(node_id, 0) + 1
        self._nodes.send(node_id, message)


@dataclass(slots=True)
class _Subscription:
    """One client's subscription.

    pending_by_node:    the number of subscription messages still being served.
    positions:          how far each task's log has been written to the pipe.
    advanced_tasks:     tasks whose new position the reader has not received yet.
    final_message:      an error to send to the reader after the output.
    is_leadership_lost: this manager has lost leadership.
    """

    id: str
    selector: LogSelector
    options: LogOptions
    pipe: Pipe = field(default_factory=lambda: Pipe(PIPE_BYTES, STALL_TIMEOUT_S))
    tasks_by_node: dict[str, set[str]] = field(default_factory=dict)
    pending_by_node: dict[str, int] = field(default_factory=dict)
    positions: dict[str, LogPosition] = field(default_factory=dict)
    advanced_tasks: set[str] = field(default_factory=set)
    error_messages: list[str] = field(default_factory=list)
    final_message: str = ""
    is_leadership_lost: bool = False

    @property
    def is_closed(self) -> bool:
        """Whether the subscription accepts no more output."""
        return bool(self.final_message) or self.is_leadership_lost

    def take_new_positions(self) -> Mapping[str, LogPosition]:
        """Return the positions that have advanced since the last call."""
        advanced_tasks, self.advanced_tasks = self.advanced_tasks, set()
        return {task_id: self.positions[task_id] for task_id in advanced_tasks}

    def drop_task(self, task: Task) -> None:
        """Drop a deleted task, so that a long subscription does not grow without bound."""
        self.tasks_by_node.get(task.node_id, set()).discard(task.id)
        self.positions.pop(task.id, None)
        self.advanced_tasks.discard(task.id)

    def on_node_unavailable(self, node_id: str) -> None:
        """Record that a node is not connected; in follow mode the reader waits for it."""
        if not self.options.follow:
            self.error_messages.append(f"node {node_id} is not available")

    def on_node_lost(self, node_id: str) -> None:
        """Record that a node has disconnected; output that it has not sent is lost."""
        if self.pending_by_node.pop(node_id, 0):
            self.on_node_unavailable(node_id)
            self.end_if_complete()

    def finish(self, node_id: str, problem: str) -> None:
        """Record that a node has finished publishing for one message, or why it failed."""
        if problem:
            self.error_messages.append(problem)
        remaining = self.pending_by_node.pop(node_id, 0) - 1
        if remaining > 0:
            self.pending_by_node[node_id] = remaining
        self.end_if_complete()

    def end_if_complete(self) -> None:
        if not self.options.follow and not self.pending_by_node:
            if self.error_messages and not self.final_message:
                self.final_message = describe_incomplete_log(dict.fromkeys(self.error_messages))
            self.pipe.end()

    def fail(self, message: str) -> None:
        self.final_message = message
        self.pipe.end()
