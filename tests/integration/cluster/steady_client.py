"""A load generator that sends HTTP requests at a constant rate, from any network namespace.

Run with the arguments ADDRESS PORT RATE, it sends until stdin closes, then prints statistics as
JSON. Each request uses a new connection. A request is lost if it is refused or reset, or gets no
200 response within ten seconds.

The process raises its own priority, so that other load on the machine does not skew the results.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

import msgspec
import uvloop
from msgspec import Struct, field

_TIMEOUT_S = 10.0
_NICENESS = -15
_REQUEST = b"GET / HTTP/1.0\r\n\r\n"
_OK_STATUS_LINES = b"HTTP/1.1 200 ", b"HTTP/1.0 200 "
_TICK_S = 0.005
_STARTED = b"\n"


class LostRequest(Struct, frozen=True):
    """A failed request. `at_s` is the time when it was sent, on the monotonic clock."""

    at_s: float
    took_s: float
    why: str


class RequestStats(Struct):
    """Statistics of all requests; `late` counts those that took more than a second."""

    sent: int = 0
    late: int = 0
    worst_s: float = 0.0
    lost: list[LostRequest] = field(default_factory=list)


class _Request(asyncio.Protocol):
    """One connection: sends the request, and reads until the server closes."""

    def __init__(self, done: asyncio.Future[None]) -> None:
        self._done = done
        self._response = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast("asyncio.Transport", transport).write(_REQUEST)

    def data_received(self, data: bytes) -> None:
        self._response += data

    def connection_lost(self, exc: Exception | None) -> None:
        if self._done.done():
            return
        if exc is None and not self._response.startswith(_OK_STATUS_LINES):
            exc = ConnectionError(f"answered {self._response[:40]!r}")
        if exc is None:
            self._done.set_result(None)
        else:
            self._done.set_exception(exc)


async def _send_request(address: str, port: int, stats: RequestStats) -> None:
    loop = asyncio.get_running_loop()
    started_s = time.monotonic()
    done: asyncio.Future[None] = loop.create_future()
    transport: asyncio.BaseTransport | None = None
    why = ""
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            transport, _ = await loop.create_connection(lambda: _Request(done), address, port)
            await done
    except OSError as error:
        why = repr(error)
    finally:
        if transport is not None:
            transport.close()
    took_s = time.monotonic() - started_s
    stats.worst_s = max(stats.worst_s, took_s)
    stats.late += took_s > 1
    if why:
        stats.lost.append(LostRequest(started_s, took_s, why))


async def _send_at_rate(address: str, port: int, rate: float) -> RequestStats:
    """Send requests until stdin closes.

    Requests that a busy machine delayed are skipped: a burst would not be a constant rate, and
    would overflow the listen backlog of busybox's server, which holds nine connections.
    """
    stats = RequestStats()
    loop = asyncio.get_running_loop()
    sys.stdout.buffer.write(_STARTED)
    sys.stdout.buffer.flush()
    stop = asyncio.Event()
    loop.add_reader(sys.stdin.fileno(), stop.set)
    due_s = time.monotonic()
    in_flight: set[asyncio.Task[None]] = set()
    while not stop.is_set():
        now_s = time.monotonic()
        due_s = max(due_s, now_s - 2 * _TICK_S)
        while due_s <= now_s:
            due_s += 1 / rate
            stats.sent += 1
            task = loop.create_task(_send_request(address, port, stats))
            in_flight.add(task)
            task.add_done_callback(in_flight.discard)
        await asyncio.sleep(_TICK_S)
    await asyncio.gather(*in_flight)
    return stats


@contextmanager
def steady_load(netns: Path, address: str, port: int, rate: float) -> Iterator[RequestStats]:
    """Send requests from a network namespace while the block runs; the stats are set on exit."""
    command = [
        "nsenter",
        f"--net={netns}",
        sys.executable,
        "-m",
        "tests.integration.cluster.steady_client",
    ]
    stats = RequestStats()
    with subprocess.Popen(
        [*command, address, str(port), str(rate)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as client:
        assert client.stdout is not None
        try:
            client.stdout.read(len(_STARTED))
            yield stats
        finally:
            output, _ = client.communicate(timeout=60)
        assert client.returncode == 0, f"the client ended with {client.returncode}"
        result = msgspec.json.decode(output, type=RequestStats)
    for name in RequestStats.__struct_fields__:
        setattr(stats, name, getattr(result, name))


def main() -> None:
    """Send requests, then print the statistics."""
    address, port, rate = sys.argv[1:]
    os.nice(_NICENESS)
    stats = uvloop.run(_send_at_rate(address, int(port), float(rate)))
    # With PYTHONUNBUFFERED, `sys.stdout` may write only a part of a result that fills the pipe.
    with open(sys.stdout.fileno(), "wb", closefd=False) as output:
        output.write(msgspec.json.encode(stats))


if __name__ == "__main__":
    main()
