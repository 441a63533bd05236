"""Send logs of this node's tasks to readers, through the managers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable

import structlog

from agent.core.task_to_container import LABEL
from agent.ports.dispatcher import (
    DispatcherClient,
    PublishLogsMessage,
    SessionClosed,
    SubscriptionMessage,
)
from agent.ports.task_logs import TaskLogReader
from agent.tasks.runner import TaskRunner
from api.errors import NotFound, SkepError
from api.types.assignments import AssignedTask
from api.types.logs import LogOptions
from api.types.tasks import TaskState
from process.notifier import Notifier

log = structlog.get_logger(__name__)

# Blocks waiting to be sent to a reader; a slow reader slows down the reading of logs.
_AHEAD = 4


class LogPublisher:
    """`runner` finds a task of this node; `seen` is set whenever a task changes its state."""

    def __init__(
        self, logs: TaskLogReader, runner: Callable[[str], TaskRunner | None], seen: Notifier
    ) -> None:
        self._logs = logs
        self._runner = runner
        self._seen = seen

    async def run(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Serve readers during a session. Errors: the SkepError of its end."""
        sending: dict[str, list[asyncio.Task[None]]] = {}
        try:
            async for order in dispatcher.listen_subscriptions(session_id):
                if order.is_close:
                    for task in sending.pop(order.reading_id, []):
                        task.cancel()
                    continue
                send = asyncio.create_task(self._send(dispatcher, session_id, order))
                going = [each for each in sending.get(order.reading_id, []) if not each.done()]
                sending[order.reading_id] = [*going, send]
        finally:
            left = [task for tasks in sending.values() for task in tasks]
            for task in left:
                task.cancel()
            await asyncio.gather(*left, return_exceptions=True)
        raise SessionClosed

    async def _send(
        self, dispatcher: DispatcherClient, session_id: str, order: SubscriptionMessage
    ) -> None:
        """Send the logs for one request until they end."""
        ready: asyncio.Queue[PublishLogsMessage | None] = asyncio.Queue(_AHEAD)
        reading = asyncio.create_task(self._read_all(order, ready))
        try:
            await dispatcher.publish_logs(session_id, order.reading_id, _pieces(ready))
        except NotFound:
            log.debug("logs.nobody_reads", reading_id=order.reading_id)
        except SkepError as error:
            log.info("logs.not_sent", reading_id=order.reading_id, error=error.message)
        finally:
            reading.cancel()
            await asyncio.gather(reading, return_exceptions=True)

    async def _read_all(
        self, order: SubscriptionMessage, ready: asyncio.Queue[PublishLogsMessage | None]
    ) -> None:
        async with asyncio.TaskGroup() as group:
            for task_id in order.task_ids:
                position = order.positions.get(task_id)
                options = order.options if position is None else order.options.after(position)
                group.create_task(self._read(task_id, options, ready))
        await ready.put(None)

    async def _read(
        self, task_id: str, options: LogOptions, ready: asyncio.Queue[PublishLogsMessage | None]
    ) -> None:
        """Put a task's log into the queue; a task without a container has none."""
        try:
            runner = await self._with_container(task_id, options)
            container_id = runner.container_id if runner is not None else None
            if runner is None or container_id is None:
                return
            chunks = self._logs.read(container_id, options, _context(runner.task))
            async for chunk in chunks:
                await ready.put(
                    PublishLogsMessage(data=chunk.data, task_id=task_id, position=chunk.position)
                )
        except SkepError as error:
            await ready.put(PublishLogsMessage(problem=f"task {task_id}: {error.message}"))

    async def _with_container(self, task_id: str, options: LogOptions) -> TaskRunner | None:
        """Return a task; if its log is followed, wait until its container has started."""
        if options.follow:
            await self._seen.wait_for(lambda: self._has_begun(task_id))
        return self._runner(task_id)

    def _has_begun(self, task_id: str) -> bool:
        runner = self._runner(task_id)
        return runner is not None and runner.status.State >= TaskState.RUNNING


async def _pieces(
    ready: asyncio.Queue[PublishLogsMessage | None],
) -> AsyncIterator[PublishLogsMessage]:
    while (piece := await ready.get()) is not None:
        yield piece


def _context(task: AssignedTask) -> str:
    """Return the labels by which the docker command identifies a line's task."""
    return (
        f"{LABEL}node.id={task.NodeID},{LABEL}service.id={task.ServiceID},{LABEL}task.id={task.ID}"
    )
