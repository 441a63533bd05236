"""POST /containers/{id}/attach: connect a client to the stdio of a container's init process."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, aclosing, suppress
from typing import Any

import structlog
from msgspec import Struct

from engine.containers.core.container_state import Status
from engine.containers.core.detach_keys import parse_detach_keys
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.logs import check_readable, open_log
from engine.containers.record import ContainerRecord
from engine.containers.stdio import (
    StdioSession,
    StreamConfig,
    StreamEndReason,
    copy_streams,
    read_output,
)
from engine.containers.tracker import OpenStream, TrackedContainer
from engine.logs.core.log_renderer import LogQuery
from engine.runtime.ports.runtime import MonitorStream
from skep.api.errors import Conflict
from skep.api.http.hijack import Duplex
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

# How long to wait for the exit to be recorded after the output has ended.
_EXIT_TIMEOUT_S = 5.0


class AttachQuery(Struct, frozen=True, kw_only=True):
    """An attach request: past output (`logs`), live output (`stream`), and the streams to use.

    If `framed` is false, stdout and stderr are not multiplexed, even if the container has no TTY.
    """

    logs: bool = False
    stream: bool = False
    stdin: bool = False
    stdout: bool = False
    stderr: bool = False
    detach_keys: str = ""
    framed: bool = True


async def attach(env: ContainersEnv, ref: str, query: AttachQuery) -> StdioSession:
    """Validate an attach request, and return the session to serve.

    A client may attach before the container starts; it then receives all of the output.
    Errors:  NoSuchContainer, Conflict (paused, restarting), InvalidArgument (detach keys),
             LogsUnreadable.
    """
    record = env.store.resolve(ref)
    detach_keys = parse_detach_keys(query.detach_keys)
    if record.state.status is Status.PAUSED:
        raise Conflict(f"container {record.id} is paused, unpause the container before attach")
    if record.state.status is Status.RESTARTING:
        raise Conflict(f"container {record.id} is restarting, wait until the container is running")
    if query.logs:
        await check_readable(env, record)
    tty = record.config.Tty
    streams = StreamConfig(
        stdin=query.stdin and query.stream and record.config.OpenStdin,
        stdout=query.stdout,
        stderr=query.stderr,
        raw=tty or not query.framed,
        detach_keys=detach_keys,
    )
    return StdioSession(tty, lambda client: _serve(env, record, query, streams, client))


async def _serve(
    env: ContainersEnv,
    record: ContainerRecord,
    query: AttachQuery,
    streams: StreamConfig,
    client: Duplex,
) -> None:
    async with AsyncExitStack() as stack:
        stream: MonitorStream | None = None
        if query.stream:
            publish_event(env, record, "attach")
            exited = env.tracker.get_or_create(record.id).exited.subscribe()
            stack.callback(exited.cancel)
            stream = await _connect(env, record.id, client)
            if stream is None:
                return
            stack.callback(stream.close)
            stack.enter_context(env.tracker.get_or_create(record.id).track_reader())
        output = await stack.enter_async_context(
            aclosing(_stream_output(env, record, query, streams, stream))
        )
        end_reason = await copy_streams(client, output, stream, streams)
        if end_reason is StreamEndReason.OUTPUT_ENDED and query.stream and not exited.done():
            # Wait until the exit is recorded: clients request the exit code when the stream ends.
            with suppress(TimeoutError):
                async with asyncio.timeout(_EXIT_TIMEOUT_S):
                    await wait_first(exited, client.closed(), _wait_until_stopped(env, record.id))
    if end_reason is StreamEndReason.DETACHED:
        publish_event(env, record, "detach")
    log.debug("container.attach_ended", container_id=record.id, ending=end_reason.name)


async def _wait_until_stopped(env: ContainersEnv, container_id: str) -> None:
    """Return once the container has no process.

    This also covers a failed start, which ends the stream without an exit event.
    """
    tracked = env.tracker.get_or_create(container_id)
    async with tracked.lock:
        record = env.store.find(container_id)
        if record is None or not record.state.has_process:
            return
        exited = tracked.exited.subscribe()
    await exited


async def _stream_output(
    env: ContainersEnv,
    record: ContainerRecord,
    query: AttachQuery,
    streams: StreamConfig,
    stream: MonitorStream | None,
) -> AsyncGenerator[bytes, None]:
    """Yield the output for the client.

    With `logs`, live output is also read from the log file, so that no bytes are lost or
    duplicated at the transition from past to live output.
    """
    if not query.logs:
        if stream is not None:
            async for data in read_output(stream, streams):
                yield data
        return
    if not (streams.stdout or streams.stderr):
        return
    log_query = LogQuery(stdout=streams.stdout, stderr=streams.stderr, raw=streams.raw)
    drain_task = asyncio.create_task(_drain(stream)) if stream is not None else None
    try:
        async for data in await open_log(env, record, log_query, follow=query.stream):
            yield data
    finally:
        if drain_task is not None:
            drain_task.cancel()


async def _drain(stream: MonitorStream) -> None:
    while await stream.read() is not None:
        pass


async def _connect(env: ContainersEnv, container_id: str, client: Duplex) -> MonitorStream | None:
    """Connect to the process once it has started; return None if the client disconnects first."""
    tracked = env.tracker.get_or_create(container_id)
    record = env.store.find(container_id)
    if record is not None and record.state.has_process and tracked.monitored is not None:
        return await env.monitor.attach(tracked.monitored.directory)
    waiter = _StartWaiter()
    tracked.attachers.append(waiter)
    removed = tracked.removed.subscribe()
    disconnected = asyncio.create_task(client.closed())
    after_start_task = asyncio.create_task(_connect_after_start(env, tracked, container_id, waiter))
    futures: set[asyncio.Future[Any]] = {waiter.stream, removed, disconnected}
    try:
        await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
        return waiter.take()
    finally:
        waiter.cancel()
        if waiter in tracked.attachers:
            tracked.attachers.remove(waiter)
        removed.cancel()
        disconnected.cancel()
        after_start_task.cancel()


async def _connect_after_start(
    env: ContainersEnv, tracked: TrackedContainer, container_id: str, waiter: _StartWaiter
) -> None:
    """Connect a client that attached while the container was already starting.

    Such a client may have registered too late for `launch` to connect it.
    """
    if not tracked.lock.locked():
        return
    async with tracked.lock:
        record, monitored = env.store.find(container_id), tracked.monitored
    if record is not None and record.state.has_process and monitored is not None:
        await waiter.on_created(lambda: env.monitor.attach(monitored.directory))


class _StartWaiter:
    """An `Attacher` that waits for the container's next start."""

    def __init__(self) -> None:
        self.stream: asyncio.Future[MonitorStream] = asyncio.get_running_loop().create_future()
        self._taken = False

    async def on_created(self, open_stream: OpenStream) -> None:
        """Open the stream of the starting process, unless the client has disconnected."""
        if self.stream.done():
            return
        stream = await open_stream()
        if self.stream.done():
            stream.close()
        else:
            self.stream.set_result(stream)

    def take(self) -> MonitorStream | None:
        """Return the stream, or None if it was not opened. The caller must close it."""
        if not self.stream.done():
            return None
        self._taken = True
        return self.stream.result()

    def cancel(self) -> None:
        """Stop waiting, and close the stream unless `take` has handed it over."""
        if not self.stream.done():
            self.stream.cancel()
        elif not self._taken:
            self.stream.result().close()
