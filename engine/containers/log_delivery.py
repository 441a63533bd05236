"""Forward a container's log to a log server (syslog, fluentd, gelf, journald) or to a plugin.

The container's monitor (conmon) always writes the log to a file. This module tails that file, and
saves a checkpoint that records how much was sent. A container therefore never blocks on a log
server, and a restarted daemon resumes at the checkpoint. Lines in flight may be delivered twice.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import structlog
from msgspec import Struct

from engine.containers import log_plugins
from engine.containers.env import ContainersEnv
from engine.containers.log_source import build_log_source
from engine.containers.record import ContainerRecord
from engine.logs.core.line_reader import BufferedOutput, LineReader, LogLine
from engine.logs.core.log_drivers import REMOTE_DRIVERS, LineEncoder
from engine.logs.core.log_options import is_plugin_driver
from engine.logs.core.log_source import LogSource
from engine.logs.ports import FilePosition, LogConnection, LogCursor, LogDelivery, LogDestination
from skep.api.errors import SkepError, Unavailable
from skep.api.types.containers import LogConfig
from skep.process.backoff import Backoff
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

# Delay before reading again, so that a burst of lines is sent as one batch.
_BATCH_DELAY_S = 0.05
_RETRY_BACKOFF = Backoff(initial_s=0.5, max_s=15.0, jitter=0.0)
_FINISH_TIMEOUT_S = 10.0


class LogServerUnreachable(Unavailable):
    """The log server is unreachable when the container starts."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"failed to initialize logging driver: {reason}")


class _Checkpoint(Struct, frozen=True, array_like=True):
    """The position to resume a log from; `buffered` holds partial lines read but not yet sent."""

    position: FilePosition
    buffered: BufferedOutput


async def check_log_driver(env: ContainersEnv, driver: str) -> None:
    """Check that a log driver is available. Errors: InvalidArgument, PluginUnavailable."""
    if is_plugin_driver(driver):
        await log_plugins.check_plugin(env, driver)


@asynccontextmanager
async def prepare_delivery(env: ContainersEnv, record: ContainerRecord) -> AsyncIterator[None]:
    """Connect to the log server or plugin before the `with` block starts the container.

    A plugin expects one stream per container run, so its connection stays open for `LogForwarder`.
    Errors:  LogServerUnreachable.
    """
    config, tracked = record.host_config.LogConfig, env.tracker.get_or_create(record.id)
    if config.Type in REMOTE_DRIVERS:
        server = _ServerDestination(env.log_delivery, config)
        if not server.is_optional:
            (await _connect_before_start(server)).close()
    if not is_plugin_driver(config.Type) or tracked.log_sender is not None:
        yield
        return
    destination = _create_destination(env, record)
    destination.acquire()
    try:
        tracked.log_connection = await _connect_before_start(destination)
        yield
    finally:
        if tracked.log_connection is not None:
            tracked.log_connection.close()
            tracked.log_connection = None
        if tracked.log_sender is None:
            await run_to_completion(destination.release())


async def _connect_before_start(destination: LogDestination) -> LogConnection:
    try:
        return await destination.connect()
    except Unavailable as error:
        raise LogServerUnreachable(error.message) from error


def start_delivery(env: ContainersEnv, record: ContainerRecord) -> None:
    """Forward the log in the background until the container has exited and all lines are sent.

    A running forwarder is reused. This also updates the copy of the log in `json-file` format.
    """
    if env.tracker.json_logs is not None:
        env.tracker.json_logs.update(record)
    driver = record.host_config.LogConfig.Type
    if driver not in REMOTE_DRIVERS and not is_plugin_driver(driver):
        return
    tracked = env.tracker.get_or_create(record.id)
    if tracked.log_sender is None:
        tracked.log_sender = LogForwarder(env, record, tracked.log_connection)
        tracked.log_connection = None
    else:
        tracked.log_sender.recheck()


async def finish_delivery(env: ContainersEnv, record: ContainerRecord) -> None:
    """Send the remaining log of a container that is being removed, unless the server is down."""
    start_delivery(env, record)
    tracked = env.tracker.get_or_create(record.id)
    if tracked.log_sender is not None:
        await tracked.log_sender.finish()
        tracked.log_sender = None
    if env.tracker.json_logs is not None:
        await env.tracker.json_logs.remove(record.id)


def _create_destination(env: ContainersEnv, record: ContainerRecord) -> LogDestination:
    config = record.host_config.LogConfig
    if is_plugin_driver(config.Type):
        return log_plugins.create_destination(env, record)
    return _ServerDestination(env.log_delivery, config)


class _ServerDestination:
    """Implements `LogDestination` for the built-in remote drivers."""

    def __init__(self, delivery: LogDelivery, config: LogConfig) -> None:
        self._delivery = delivery
        self._driver = REMOTE_DRIVERS[config.Type]
        self._options = config.Config or {}
        self._servers = self._driver.list_servers(self._options)
        self.is_optional = self._servers[0].is_optional

    def create_encoder(self, source: LogSource) -> LineEncoder:
        return self._driver.create_encoder(source, self._options)

    def acquire(self) -> None:
        """Do nothing: a log server needs no reference counting."""

    async def connect(self) -> LogConnection:
        return await self._delivery.connect(self._servers)

    async def release(self) -> None:
        """Do nothing: closing the connection ends the log stream."""


class LogForwarder:
    """Sends the log of one container, and stops when no more output can arrive."""

    def __init__(
        self, env: ContainersEnv, record: ContainerRecord, connection: LogConnection | None
    ) -> None:
        self._env = env
        self._record = record
        self._delivery: LogDelivery = env.log_delivery
        self._path = Path(record.log_path)
        self._outbox: deque[bytes] = deque()
        self._reader = LineReader()
        self._destination = _create_destination(env, record)
        self._connection = connection
        self._unreachable = asyncio.Event()
        self._expects_more_output = False
        self._task = env.tracker.spawn(self._run(), f"log:{record.id}")

    def recheck(self) -> None:
        """Make the forwarder read the log once more, in case the container has restarted."""
        self._expects_more_output = True

    async def finish(self) -> None:
        """Stop once the log is sent or the server is found to be unreachable."""
        unreachable = asyncio.ensure_future(self._unreachable.wait())
        await asyncio.wait(
            {self._task, unreachable},
            timeout=_FINISH_TIMEOUT_S,
            return_when=asyncio.FIRST_COMPLETED,
        )
        unreachable.cancel()
        if not self._task.done():
            log.warning("log.rest_not_sent", container_id=self._record.id)
            self._task.cancel()
            await asyncio.wait({self._task})

    async def _run(self) -> None:
        cursor = await self._env.logs.open(self._path, follow=False)
        try:
            await self._resume(cursor)
            await self._send_all(cursor)
            # Repeat if the container restarted while the destination was being released.
            while self._expects_more_output:
                await self._send_all(cursor)
        finally:
            cursor.close()
            self._disconnect()
            # From here on, a container start creates a new forwarder.
            self._env.tracker.get_or_create(self._record.id).log_sender = None

    async def _send_all(self, cursor: LogCursor) -> None:
        encode = self._destination.create_encoder(build_log_source(self._env, self._record))
        self._destination.acquire()
        try:
            while await self._send_next(cursor, encode):
                pass
        finally:
            # A plugin must not delay shutdown. The daemon stops the stream after it restarts.
            if not self._env.tracker.is_closing:
                await self._destination.release()
            self._disconnect()

    async def _resume(self, cursor: LogCursor) -> None:
        """Seek to this log's saved checkpoint, if there is one."""
        encoded = await self._delivery.load_checkpoint(self._path)
        try:
            checkpoint = msgspec.msgpack.decode(encoded, type=_Checkpoint) if encoded else None
        except msgspec.DecodeError:
            checkpoint = None  # Truncated by a power loss. Resend the log rather than lose lines.
        if checkpoint is not None:
            self._reader = LineReader(checkpoint.buffered)
            await cursor.seek(checkpoint.position)

    async def _send_next(self, cursor: LogCursor, encode: LineEncoder) -> bool:
        """Send the next block, or wait for one; return False when the log is complete."""
        exited = self._env.tracker.get_or_create(self._record.id).exited.subscribe()
        log_written = self._delivery.watch_next_write(self._path)
        try:
            self._expects_more_output = self._is_running()
            if await self._send_block(cursor, encode):
                return True
            if not self._expects_more_output:
                return await self._flush_partial_lines(cursor, encode)
            futures: set[asyncio.Future[Any]] = {exited, log_written}
            await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
        finally:
            exited.cancel()
            log_written.cancel()
        await self._env.clock.sleep(_BATCH_DELAY_S)
        return True

    def _is_running(self) -> bool:
        record = self._env.store.find(self._record.id)
        return record is not None and record.state.has_process

    async def _send_block(self, cursor: LogCursor, encode: LineEncoder) -> bool:
        def enqueue_block(block: bytes) -> bytes:
            self._enqueue(self._reader.feed(block), encode)
            return b""

        if await cursor.read(enqueue_block) is None:
            return False
        await self._send(cursor)
        return True

    async def _flush_partial_lines(self, cursor: LogCursor, encode: LineEncoder) -> bool:
        """Send the unterminated lines; return whether there were any."""
        unterminated = self._reader.flush()
        if unterminated:
            self._enqueue(unterminated, encode)
            await self._send(cursor)
        return bool(unterminated)

    def _enqueue(self, lines: list[LogLine], encode: LineEncoder) -> None:
        for line in lines:
            self._outbox += encode(line)

    async def _send(self, cursor: LogCursor) -> None:
        """Send the queued messages, retrying indefinitely, then save the checkpoint."""
        failures = 0
        while self._outbox:
            try:
                if self._connection is None:
                    self._connection = await self._destination.connect()
                await self._connection.send(self._outbox)
            except Unavailable as error:
                self._disconnect()
                failures += 1
                if failures == 1:
                    log.warning("log.not_sent", reason=error.message, **self._log_fields())
                self._unreachable.set()
                await self._env.clock.sleep(_RETRY_BACKOFF.delay_s(failures, 0.0))
        if failures:
            self._unreachable.clear()
            log.info("log.sent_again", **self._log_fields())
        await self._save_checkpoint(cursor)

    async def _save_checkpoint(self, cursor: LogCursor) -> None:
        if cursor.position is None:
            return
        checkpoint = msgspec.msgpack.encode(_Checkpoint(cursor.position, self._reader.buffered))
        try:
            await self._delivery.save_checkpoint(self._path, checkpoint)
        except SkepError as error:
            log.warning("log.not_marked", reason=error.message, **self._log_fields())

    def _log_fields(self) -> Mapping[str, str]:
        return {
            "container_id": self._record.id,
            "driver": self._record.host_config.LogConfig.Type,
        }

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
