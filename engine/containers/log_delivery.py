"""Send a container's log to the server of its log driver.

The monitor writes the log to a file, whoever else reads it. The file is followed, and a mark beside
it says how far it was sent. So a container never waits for a log server, and a daemon that comes
back goes on where the last one stopped; what was under way then may arrive twice.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
import structlog
from msgspec import Struct

from api.errors import SkepError, Unavailable
from engine.containers.env import ContainersEnv
from engine.containers.log_source import source_of
from engine.containers.record import ContainerRecord
from engine.core.logs.line_reader import BufferedOutput, LineReader, LogLine
from engine.core.logs.log_drivers import REMOTE_DRIVERS, LineWriter
from engine.core.logs.log_server import LogServer
from engine.ports.log_delivery import LogConnection, LogDelivery
from engine.ports.logs import FilePosition, LogCursor
from process.backoff import Backoff

log = structlog.get_logger(__name__)

# Lines that come in one burst go out together.
_GATHER_S = 0.05
_RETRY = Backoff(first_s=0.5, longest_s=15.0, jitter=0.0)
_REMOVAL_S = 10.0


class ServerUnreachable(Unavailable):
    """A container's log server does not answer at its start."""

    def __init__(self, why: str) -> None:
        super().__init__(f"failed to initialize logging driver: {why}")


class _Mark(Struct, frozen=True, array_like=True):
    """How far a log was sent; `held` was read before `position`, but is no whole line yet."""

    position: FilePosition
    held: BufferedOutput


async def check_log_server(env: ContainersEnv, record: ContainerRecord) -> None:
    """Refuse a start while the container's log server is not there. Errors: ServerUnreachable."""
    servers = _servers(record)
    if not servers or servers[0].is_optional:
        return
    try:
        link = await env.log_delivery.connect(servers)
    except Unavailable as error:
        raise ServerUnreachable(error.message) from error
    link.close()


def start_delivery(env: ContainersEnv, record: ContainerRecord) -> None:
    """Send the container's log in the background until it has ended and all is sent.

    Does nothing for drivers without a server, and while an earlier call is still at work.
    """
    if not _servers(record):
        return
    live = env.live.of(record.id)
    if live.delivery is None:
        live.delivery = LogForwarder(env, record)
    else:
        live.delivery.look_again()


async def finish_delivery(env: ContainersEnv, record: ContainerRecord) -> None:
    """Send the rest of a container that is being removed; a dead server does not hold that up."""
    start_delivery(env, record)
    live = env.live.of(record.id)
    if live.delivery is not None:
        await live.delivery.finish()
        live.delivery = None


def _servers(record: ContainerRecord) -> tuple[LogServer, ...]:
    config = record.host_config.LogConfig
    return (
        REMOTE_DRIVERS[config.Type].servers(config.Config or {})
        if config.Type in REMOTE_DRIVERS
        else ()
    )


class LogForwarder:
    """Sends the log of one container; ends itself when there is nothing more to come."""

    def __init__(self, env: ContainersEnv, record: ContainerRecord) -> None:
        self._env = env
        self._record = record
        self._ports: LogDelivery = env.log_delivery
        self._path = Path(record.log_path)
        self._outbox: deque[bytes] = deque()
        self._lines = LineReader()
        self._link: LogConnection | None = None
        self._is_stuck = asyncio.Event()
        self._looks_again = False
        self._task = env.live.spawn(self._run(), f"log:{record.id}")

    def look_again(self) -> None:
        """Read once more before the end: the container may have been started meanwhile."""
        self._looks_again = True

    async def finish(self) -> None:
        """Return when all is sent, or the server is found dead; then give up."""
        stuck = asyncio.ensure_future(self._is_stuck.wait())
        await asyncio.wait(
            {self._task, stuck}, timeout=_REMOVAL_S, return_when=asyncio.FIRST_COMPLETED
        )
        stuck.cancel()
        if not self._task.done():
            log.warning("log.rest_not_sent", container_id=self._record.id)
            self._task.cancel()
            await asyncio.wait({self._task})

    async def _run(self) -> None:
        cursor = await self._env.logs.open(self._path, follow=False)
        try:
            await self._go_on(cursor)
            write = self._writer()
            while await self._step(cursor, write):
                pass
        finally:
            cursor.close()
            self._unlink()
            # A start from here on begins another delivery.
            self._env.live.of(self._record.id).delivery = None

    def _writer(self) -> LineWriter:
        config = self._record.host_config.LogConfig
        return REMOTE_DRIVERS[config.Type].writer(
            source_of(self._env, self._record), config.Config or {}
        )

    async def _go_on(self, cursor: LogCursor) -> None:
        """Go to where an earlier delivery of this log stopped."""
        kept = await self._ports.load_checkpoint(self._path)
        try:
            mark = msgspec.msgpack.decode(kept, type=_Mark) if kept else None
        except msgspec.DecodeError:
            mark = None  # Cut by a loss of power: send twice rather than not at all.
        if mark is not None:
            self._lines = LineReader(mark.held)
            await cursor.seek(mark.position)

    async def _step(self, cursor: LogCursor, write: LineWriter) -> bool:
        """Send the next block, or wait for one; return False at the end of it all."""
        exited = self._env.live.of(self._record.id).exited.subscribe()
        grown = self._ports.watch_growth(self._path)
        try:
            self._looks_again = self._is_running()
            if await self._send_block(cursor, write):
                return True
            if not self._looks_again:
                return await self._send_rest(cursor, write)
            waits: set[asyncio.Future[Any]] = {exited, grown}
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            exited.cancel()
            grown.cancel()
        await self._env.clock.sleep(_GATHER_S)
        return True

    def _is_running(self) -> bool:
        found = self._env.store.find(self._record.id)
        return found is not None and found.state.has_process

    async def _send_block(self, cursor: LogCursor, write: LineWriter) -> bool:
        def take(block: bytes) -> bytes:
            self._put(self._lines.feed(block), write)
            return b""

        if await cursor.read(take) is None:
            return False
        await self._send(cursor)
        return True

    async def _send_rest(self, cursor: LogCursor, write: LineWriter) -> bool:
        """Send the lines without an end; return whether there were any."""
        rest = self._lines.flush()
        if rest:
            self._put(rest, write)
            await self._send(cursor)
        return bool(rest)

    def _put(self, lines: list[LogLine], write: LineWriter) -> None:
        for line in lines:
            self._outbox += write(line)

    async def _send(self, cursor: LogCursor) -> None:
        """Send what was read, however long it takes, and remember it."""
        failures = 0
        while self._outbox:
            try:
                if self._link is None:
                    self._link = await self._ports.connect(_servers(self._record))
                await self._link.send(self._outbox)
            except Unavailable as error:
                self._unlink()
                failures += 1
                if failures == 1:
                    log.warning("log.not_sent", reason=error.message, **self._names())
                self._is_stuck.set()
                await self._env.clock.sleep(_RETRY.wait_s(failures, 0.0))
        if failures:
            self._is_stuck.clear()
            log.info("log.sent_again", **self._names())
        await self._remember(cursor)

    async def _remember(self, cursor: LogCursor) -> None:
        if cursor.position is None:
            return
        mark = msgspec.msgpack.encode(_Mark(cursor.position, self._lines.held))
        try:
            await self._ports.save_checkpoint(self._path, mark)
        except SkepError as error:
            log.warning("log.not_marked", reason=error.message, **self._names())

    def _names(self) -> Mapping[str, str]:
        return {
            "container_id": self._record.id,
            "driver": self._record.host_config.LogConfig.Type,
        }

    def _unlink(self) -> None:
        if self._link is not None:
            self._link.close()
            self._link = None
