"""`docker service logs`: publish the logs of this node's tasks to the managers' log broker."""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, aclosing
from dataclasses import replace

import structlog

from agent.executor.core.task_to_container import LABEL_PREFIX
from agent.executor.interface import END_OF_BACKLOG, TaskLogReader
from agent.link.link import Link
from agent.tasks.log_messages import LogSubscriptionMessage, PublishLogsMessage, chunks_to_wire
from agent.tasks.runner import TaskRunner
from protos import calls
from skep.api.errors import NotFound, SkepError
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.monitoring.kept_logs import STREAM_PREFIX
from skep.api.types.monitoring.logs import LIVE_WATERMARK_NS, LogOptions
from skep.api.types.tasks import TaskState
from skep.process.notifier import Notifier

log = structlog.get_logger(__name__)

# The maximum number of chunks queued per subscriber; a slow subscriber applies backpressure.
_QUEUE_SIZE = 4
# The leader stops waiting for a silent node, but a search may find nothing for a long time.
_KEEPALIVE_S, _MAX_KEEPALIVES = 3.0, 100


class LogPublisher:
    """Serves log subscriptions.

    `find_runner` looks up a task by id, and `task_changed` is notified when a task changes state.
    """

    def __init__(
        self,
        logs: TaskLogReader,
        find_runner: Callable[[str], TaskRunner | None],
        task_changed: Notifier,
    ) -> None:
        self._logs = logs
        self._find_runner = find_runner
        self._task_changed = task_changed

    async def run(self, link: Link, subscriptions: AsyncIterator[LogSubscriptionMessage]) -> None:
        """Serve subscriptions until their stream ends. Errors: those of the stream."""
        senders: dict[str, list[asyncio.Task[None]]] = {}
        try:
            async for subscription in subscriptions:
                if subscription.is_close:
                    for sender in senders.pop(subscription.subscription_id, []):
                        sender.cancel()
                    continue
                new_sender = asyncio.create_task(self._send(link, subscription))
                previous = senders.get(subscription.subscription_id, [])
                active = [sender for sender in previous if not sender.done()]
                senders[subscription.subscription_id] = [*active, new_sender]
        finally:
            remaining = [sender for group in senders.values() for sender in group]
            for sender in remaining:
                sender.cancel()
            await asyncio.gather(*remaining, return_exceptions=True)

    async def _send(self, link: Link, subscription: LogSubscriptionMessage) -> None:
        """Send the logs of one subscription until they end."""
        queue: asyncio.Queue[PublishLogsMessage | None] = asyncio.Queue(_QUEUE_SIZE)
        reader = asyncio.create_task(self._read_all(subscription, queue))
        try:
            chunks = _iter_queue(queue, subscription.options)
            requests = chunks_to_wire(link.session_id, subscription.subscription_id, chunks)
            await link.upload(calls.PUBLISH_LOGS, requests)
        except NotFound:
            log.debug("logs.nobody_reads", reading_id=subscription.subscription_id)
        except SkepError as error:
            log.info("logs.not_sent", reading_id=subscription.subscription_id, error=error.message)
        finally:
            reader.cancel()
            await asyncio.gather(reader, return_exceptions=True)

    async def _read_all(
        self, subscription: LogSubscriptionMessage, queue: asyncio.Queue[PublishLogsMessage | None]
    ) -> None:
        """Enqueue the backlogs of all tasks, and then their live output as it arrives."""
        async with AsyncExitStack() as stack:
            readers = [
                await stack.enter_async_context(aclosing(self._read(task_id, subscription)))
                for task_id in subscription.task_ids
            ]
            await _enqueue_backlogs(readers, queue)
            if subscription.options.follow:
                await queue.put(PublishLogsMessage(watermark_ns=LIVE_WATERMARK_NS))
                async with asyncio.TaskGroup() as group:
                    for reader in readers:
                        group.create_task(_enqueue_live_output(reader, queue))
        await queue.put(None)

    async def _read(
        self, task_id: str, subscription: LogSubscriptionMessage
    ) -> AsyncGenerator[PublishLogsMessage | None, None]:
        """Yield a task's log, if it has a container. None marks the end of its backlog."""
        options = subscription.options
        if (position := subscription.positions.get(task_id)) is not None:
            options = options.after(position)
        if task_id.startswith(STREAM_PREFIX):
            async with aclosing(self._read_kept(task_id, subscription, options)) as messages:
                async for message in messages:
                    yield message
            return
        if options.follow and not self._has_started(task_id):
            yield None
            await self._task_changed.wait_for(lambda: self._has_started(task_id))
        runner = self._find_runner(task_id)
        if runner is None or runner.container_id is None:
            return
        try:
            chunks = self._logs.read(runner.container_id, options, _format_log_context(runner.task))
            async for chunk in chunks:
                if chunk is END_OF_BACKLOG:
                    yield None
                else:
                    yield PublishLogsMessage(chunk.data, task_id=task_id, position=chunk.position)
        except SkepError as error:
            yield PublishLogsMessage(problem=f"task {task_id}: {error.message}")

    async def _read_kept(
        self, stream_id: str, subscription: LogSubscriptionMessage, options: LogOptions
    ) -> AsyncGenerator[PublishLogsMessage, None]:
        """Yield the selected logs that no other reader of the subscription covers."""
        if subscription.kept is None:
            return
        covered = {
            task_id
            for task_id in subscription.task_ids
            if (runner := self._find_runner(task_id)) and runner.container_id
        }
        try:
            async with aclosing(self._logs.read_kept(subscription.kept, options, covered)) as log:
                async for chunk in log:
                    yield PublishLogsMessage(chunk.data, task_id=stream_id, position=chunk.position)
        except SkepError as error:
            yield PublishLogsMessage(problem=f"{stream_id}: {error.message}")

    def _has_started(self, task_id: str) -> bool:
        runner = self._find_runner(task_id)
        return runner is not None and runner.status.State >= TaskState.RUNNING


async def _enqueue_backlogs(
    readers: Sequence[AsyncIterator[PublishLogsMessage | None]],
    queue: asyncio.Queue[PublishLogsMessage | None],
) -> None:
    """Read each chunk from the log that is furthest behind, so the leader can merge the logs."""
    heap = [(0, index) for index in range(len(readers))]
    while heap:
        time_ns, index = heap[0]
        message = await anext(readers[index], None)
        if message is None:
            heapq.heappop(heap)
            continue
        if message.position is not None:
            heapq.heapreplace(heap, (max(time_ns, message.position.moment_ns), index))
        await queue.put(replace(message, watermark_ns=heap[0][0]))


async def _enqueue_live_output(
    reader: AsyncIterator[PublishLogsMessage | None],
    queue: asyncio.Queue[PublishLogsMessage | None],
) -> None:
    async for message in reader:
        if message is not None:
            await queue.put(message)


async def _iter_queue(
    queue: asyncio.Queue[PublishLogsMessage | None], options: LogOptions
) -> AsyncIterator[PublishLogsMessage]:
    """Yield the queued messages, and empty ones while a search of the backlog finds nothing."""
    keepalives_left = _MAX_KEEPALIVES if options.search or options.until_ns else 0
    while True:
        try:
            async with asyncio.timeout(_KEEPALIVE_S if keepalives_left else None):
                message = await queue.get()
        except TimeoutError:
            message, keepalives_left = PublishLogsMessage(), keepalives_left - 1
        if message is None:
            return
        if message.watermark_ns == LIVE_WATERMARK_NS:
            keepalives_left = 0
        yield message


def _format_log_context(task: AssignedTask) -> str:
    """Return the labels from which the Docker CLI determines the task of a log line."""
    ids = {"node": task.NodeID, "service": task.ServiceID, "task": task.ID}
    return ",".join(f"{LABEL_PREFIX}{kind}.id={id_}" for kind, id_ in ids.items())
