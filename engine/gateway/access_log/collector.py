"""Receive HAProxy's log lines on a socket, and pass them to the writer in a thread."""

from __future__ import annotations

import asyncio
import socket
import struct
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import structlog
from msgspec.structs import replace

from engine.adapters.own_thread import run_in_new_thread
from engine.gateway.access_log.core.records import LogRecord, count_broken_responses
from engine.gateway.access_log.core.sampling import Sampler
from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.core.haproxy.access_log import COLLECTOR_ADDRESS
from engine.gateway.core.haproxy.counting import BrokenResponse
from engine.networks.adapters.netns import enter_network
from skep.api.errors import Internal
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

# Each batch costs a wake-up and a thread's turn, and a full socket makes HAProxy send large blocks.
# So the collector pauses between batches: under load, for as long as a fourth of the ring lasts.
_SHORT_PAUSE_S: Final = 0.1
_LONG_PAUSE_S: Final = 0.5
_BUSY_BYTES_PER_S: Final = 100_000
_BATCH_BYTES: Final = 1 << 20
_SEGMENT_BYTES: Final = 1024
_RETRY_S: Final = 1.0
_LARGE_READ_BYTES: Final = 16 << 10
_MAX_READ_BYTES: Final = 256 << 10


class AccessLogCollector:
    """Collects the lines of HAProxy's workers.

    on_broken: receives the responses that tasks have broken off, unsampled and even without a log.
    """

    def __init__(
        self,
        writer: AccessLogWriter,
        clock: Clock,
        on_broken: Callable[[Counter[BrokenResponse]], Awaitable[None]],
    ) -> None:
        self._writer = writer
        self._clock = clock
        self._on_broken = on_broken
        # The ring holds older lines, but the counts of traffic lack their requests.
        self._started_us = clock.now_ns() // 1000
        self._sampler = Sampler()
        self._lock = asyncio.Lock()
        self._dropped: Counter[str] = Counter()
        self._has_dropped = asyncio.Event()

    async def run(self, namespace: Path) -> None:
        """Collect lines in the gateway's network namespace until cancelled."""
        await finish_in_thread(self._writer.trim)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._write_dropped())
            while True:
                try:
                    with await run_in_new_thread(
                        partial(_create_socket, namespace), socket.socket.close
                    ) as listener:
                        listener.bind(COLLECTOR_ADDRESS)
                        listener.listen()
                        while True:
                            connection, _ = await asyncio.get_running_loop().sock_accept(listener)
                            group.create_task(self._collect(connection))
                except (OSError, Internal) as error:
                    log.warning("gateway.log_not_collected", reason=str(error))
                    await self._clock.sleep(_RETRY_S)

    def record_dropped(self, counts: Mapping[str, int]) -> None:
        """Log the requests, by service id, that HAProxy has counted but has no line for."""
        if self._writer.is_enabled:
            self._dropped.update(counts)
            self._has_dropped.set()

    async def _write_dropped(self) -> None:
        while True:
            await self._has_dropped.wait()
            self._has_dropped.clear()
            counts, self._dropped = self._dropped, Counter()
            record = LogRecord(self._clock.now_ns() // 1000, reason="task-dropped", is_refused=True)
            records = [replace(record, service_id=id_, omitted=n - 1) for id_, n in counts.items()]
            async with self._lock:
                await finish_in_thread(self._writer.append, records)

    async def _collect(self, connection: socket.socket) -> None:
        loop, buffer = asyncio.get_running_loop(), bytearray()
        pause_s, size = _SHORT_PAUSE_S, 0
        connection.setblocking(False)  # noqa: FBT003 - it takes no keyword
        with connection:
            try:
                while chunk := await loop.sock_recv(connection, _MAX_READ_BYTES):
                    buffer += chunk
                    size += len(chunk)
                    await self._store(buffer)
                    if len(chunk) < _LARGE_READ_BYTES:
                        pause_s, size = _choose_pause_s(size / pause_s), 0
                        await self._clock.sleep(pause_s)
            except OSError as error:
                log.debug("gateway.log_interrupted", reason=str(error))
            finally:
                # Keep the lines that HAProxy has already sent. It holds later ones in its ring.
                with suppress(OSError):
                    while chunk := connection.recv(_MAX_READ_BYTES):
                        buffer += chunk
                connection.close()
                await self._store(buffer)

    async def _store(self, buffer: bytearray) -> None:
        """Remove the complete lines from the buffer, and count and write their requests."""
        async with self._lock:
            data = bytes(buffer[: buffer.rfind(b"\n") + 1])
            del buffer[: len(data)]
            if not data:
                return
            now_us = self._clock.now_ns() // 1000
            if broken := await finish_in_thread(self._process, data, now_us):
                await self._on_broken(broken)

    def _process(self, data: bytes, now_us: int) -> Counter[BrokenResponse]:
        lines = data.split(b"\n")[:-1]
        if self._writer.is_enabled:
            self._write(lines, now_us)
        return count_broken_responses(lines, self._started_us)

    def _write(self, lines: list[bytes], now_us: int) -> None:
        records, lost = self._sampler.select(lines)
        if lost:
            loss = f"{lost:,} requests are missing from its log: the daemon was away or too slow"
            records.insert(0, LogRecord(records[0].time_us if records else now_us, loss=loss))
        self._writer.append(records)


def _choose_pause_s(bytes_per_s: float) -> float:
    if bytes_per_s < _BUSY_BYTES_PER_S:
        return _SHORT_PAUSE_S
    return max(min(_BATCH_BYTES / bytes_per_s, _LONG_PAUSE_S), _SHORT_PAUSE_S)


def _create_socket(namespace: Path) -> socket.socket:
    """Create a socket in a network namespace, which the calling thread does not leave again."""
    enter_network(namespace)
    listener = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    # With loopback's large segments, Linux would grow both ends' buffers until they never fill.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, _SEGMENT_BYTES)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2 * _LARGE_READ_BYTES)
    # Close with a reset: after a plain close, HAProxy 3.0 would still send lines, and lose them.
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return listener
