"""The log broker: connects clients that read task logs with the nodes that hold them.

A subscription is one `docker service logs` request; the protocol calls its id `reading_id`. Each
subscription merges its nodes' output by time in a bounded buffer, so a slow reader applies
backpressure only to itself. A stalled reader is dropped. `NodeBroker` sends subscriptions to nodes.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType

import structlog
from msgspec.structs import replace

from manager.logs.core.kept import describe_missing_nodes, list_log_nodes
from manager.logs.core.lines import WARNING_PREFIX
from manager.logs.core.merge import Source
from manager.logs.core.selection import LogSelector
from manager.logs.subscription import LogChunk, ReaderStalled, Subscription
from manager.loops.controller import NEVER, run_controller
from manager.raft.proposals import NotLeader
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.core.watch import WatchFilter
from manager.state.objects.task import Task
from manager.state.queries.node_release import has_engine_0_4
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.broker import NodeBroker, SubscriptionMessage
from skep.api.errors import NotFound
from skep.api.frames import Stream, pack_frame
from skep.api.ids import new_object_id
from skep.api.types.monitoring.kept_logs import STREAM_PREFIX
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from skep.process.clock import Clock

log = structlog.get_logger(__name__)


class SubscriptionClosed(NotFound):
    """The subscription has ended."""

    def __init__(self) -> None:
        super().__init__("the reader of these logs is gone")


@dataclass(frozen=True, slots=True)
class PublishedLogs:
    """Log frames that a node publishes, with the position in the task's log.

    problem: the reason why a task's log cannot be read.
    watermark_ns: a lower bound on the timestamps in later messages; 0 if the node sends none.
    """

    reading_id: str
    session_id: str
    data: bytes = b""
    problem: str = ""
    task_id: str = ""
    position: LogPosition | None = None
    watermark_ns: int = 0


class LogBroker:
    """The log subscriptions of one term of leadership."""

    def __init__(self, store: ReplicatedStore, clock: Clock, nodes: NodeBroker) -> None:
        self._store = store
        self._clock = clock
        self._nodes = nodes
        self._subscriptions: dict[str, Subscription] = {}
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
            subscription.close()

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
        subscription = Subscription(
            new_object_id(), selector, options, dict(positions), self._clock.now_ns()
        )
        self._subscriptions[subscription.id] = subscription
        try:
            view = self._store.view()
            kept_node_ids, warnings = self._find_kept_nodes(view, selector, options)
            self._subscribe(subscription, selector.tasks(view), kept_node_ids)
            for warning in warnings:
                yield LogChunk(pack_frame(Stream.SYSTEM, WARNING_PREFIX + warning.encode()))
            while (chunk := await subscription.read()) is not None:
                yield chunk
            if subscription.is_leadership_lost:
                raise NotLeader
            if error := subscription.describe_error():
                yield LogChunk(pack_frame(Stream.SYSTEM, error.encode()))
        finally:
            subscription.close()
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
                subscription.selector = subscription.selector.for_resumption(
                    subscription.started_ns
                )
                self._send_subscription(subscription, node_id, sorted(task_ids))

    def on_node_lost(self, node_id: str) -> None:
        """Stop waiting for the output of a node that has disconnected."""
        for subscription in self._subscriptions.values():
            subscription.on_node_lost(node_id)

    async def publish(self, node_id: str, messages: AsyncIterator[PublishedLogs]) -> None:
        """Receive a node's output for one subscription message. Errors: SubscriptionClosed."""
        stream: tuple[Subscription, Source] | None = None
        problem = f"node {node_id} stopped sending"
        try:
            async for message in messages:
                subscription = self._require_subscription(node_id, message)
                stream = stream or (subscription, subscription.claim_source(node_id))
                await self._publish_message(*stream, message)
            problem = ""
        finally:
            if stream is not None:
                stream[0].finish(stream[1], problem)

    def _require_subscription(self, node_id: str, message: PublishedLogs) -> Subscription:
        subscription = self._subscriptions.get(message.reading_id)
        if (
            subscription is None
            or node_id not in subscription.tasks_by_node
            or subscription.is_closed
            or not self._nodes.is_current_session(node_id, message.session_id)
        ):
            raise SubscriptionClosed
        return subscription

    async def _publish_message(
        self, subscription: Subscription, source: Source, message: PublishedLogs
    ) -> None:
        if message.problem:
            subscription.add_problem(message.problem)
        try:
            is_open = await subscription.wait_for_room(source)
        except ReaderStalled as error:
            log.warning("logs.reader_dropped", reading_id=subscription.id)
            raise SubscriptionClosed from error
        if not is_open:
            raise SubscriptionClosed
        subscription.write(
            source, message.task_id, message.data, message.position, message.watermark_ns
        )

    def _find_kept_nodes(
        self, view: View, selector: LogSelector, options: LogOptions
    ) -> tuple[list[str], list[str]]:
        """Return the nodes to ask for kept logs, and warnings about those that cannot be asked."""
        if selector.kept is None:
            return [], []
        node_ids, unavailable, outdated = [], [], []
        for node in list_log_nodes(view, selector.kept_node_ids):
            if not has_engine_0_4(node):
                outdated.append(node)
            elif self._nodes.is_listening(node.id):
                node_ids.append(node.id)
            else:
                unavailable.append(node)
        if options.follow:  # their logs follow when they connect
            node_ids += [node.id for node in unavailable]
        if selector.kept.removed_before_ns:  # resumed on a new leader, which no node has found yet
            return node_ids, []
        return node_ids, describe_missing_nodes(unavailable, outdated)

    def _subscribe(
        self, subscription: Subscription, tasks: Iterable[Task], kept_node_ids: Sequence[str] = ()
    ) -> None:
        """Subscribe to the tasks that are new to the subscription, with one message per node."""
        new_tasks: dict[str, list[str]] = {}
        streams = [(task.node_id, task.id) for task in tasks]
        streams += [(node_id, STREAM_PREFIX + node_id) for node_id in kept_node_ids]
        for node_id, task_id in streams:
            subscribed = subscription.tasks_by_node.setdefault(node_id, set())
            if task_id not in subscribed:
                subscribed.add(task_id)
                new_tasks.setdefault(node_id, []).append(task_id)
        for node_id, task_ids in new_tasks.items():
            if self._nodes.is_listening(node_id):
                self._send_subscription(subscription, node_id, task_ids)
            else:
                subscription.on_node_unavailable(node_id)

    def _send_subscription(
        self, subscription: Subscription, node_id: str, task_ids: Sequence[str]
    ) -> None:
        # Older releases do not merge the logs of several tasks, so request one stream per task.
        is_legacy = self._nodes.is_old_release(node_id)
        options = replace(subscription.options, timestamps=True)
        for group in [(id_,) for id_ in task_ids] if is_legacy else [tuple(task_ids)]:
            positions = {
                id_: subscription.positions[id_] for id_ in group if id_ in subscription.positions
            }
            subscription.expect_source(node_id, is_legacy=is_legacy)
            kept = subscription.selector.kept if STREAM_PREFIX + node_id in group else None
            self._nodes.send(
                node_id,
                SubscriptionMessage(
                    subscription.id, options, group, positions=positions, kept=kept
                ),
            )
