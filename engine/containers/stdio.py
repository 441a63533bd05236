"""Transfer the stdio of one process between its monitor and one client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from dataclasses import dataclass
from enum import Enum, auto

from api.frames import Stream, frame_header
from api.http.hijack import Duplex
from engine.core.containers.detach_keys import DetachFilter
from engine.ports.runtime import MonitorStream

# up to this size one write with a copy is cheaper than two writes
_COPIED_BYTES = 1 << 16


class StreamEnd(Enum):
    """Reason for the end: the output ended, or the client left or typed its detach keys."""

    OUTPUT_ENDED = auto()
    CLIENT_GONE = auto()
    DETACHED = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamConfig:
    """The streams that a client wants; `raw` sends output without frames, as a terminal needs.

    `detach_keys` are only recognised in a terminal's input.
    """

    stdin: bool
    stdout: bool
    stderr: bool
    raw: bool
    detach_keys: bytes = b""

    def wants(self, stream: int) -> bool:
        """Return whether output of this stream goes to the client."""
        return self.stdout if stream == Stream.STDOUT else self.stderr


async def read_output(stream: MonitorStream, streams: StreamConfig) -> AsyncGenerator[bytes, None]:
    """Yield the requested streams of a process's output; read and drop the others."""
    while (piece := await stream.read()) is not None:
        number, payload = piece
        if not streams.wants(number):
            continue
        if streams.raw:
            yield payload
        elif len(payload) <= _COPIED_BYTES:
            yield frame_header(number, len(payload)) + payload
        else:
            yield frame_header(number, len(payload))
            yield payload


async def copy_streams(
    client: Duplex,
    output: AsyncIterator[bytes],
    stream: MonitorStream | None,
    streams: StreamConfig,
) -> StreamEnd:
    """Transfer output to the client and its input to `stream` until one of the endings.

    The output has ended once the client's kernel buffer holds all of it.

    A client that only ends its input (half-close) still gets the output; the process's stdin is
    closed then, unless it is a terminal. Without `stream`, input is read and dropped.
    """
    sending = asyncio.create_task(_send(client, output))
    typing = asyncio.create_task(_take_input(client, stream, streams))
    leaving = asyncio.create_task(client.closed())
    waiting: set[asyncio.Task[StreamEnd | None]] = {sending, typing, leaving}
    try:
        while True:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            if sending in done:
                return sending.result()
            if leaving in done:
                return StreamEnd.CLIENT_GONE
            if typing in done and (ending := typing.result()) is not None:
                return ending
    finally:
        tasks = (sending, typing, leaving)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _send(client: Duplex, output: AsyncIterator[bytes]) -> StreamEnd:
    async for data in output:
        try:
            await client.write(data)
        except ConnectionError:
            return StreamEnd.CLIENT_GONE
    await client.flush()
    return StreamEnd.OUTPUT_ENDED


async def _take_input(
    client: Duplex, stream: MonitorStream | None, streams: StreamConfig
) -> StreamEnd | None:
    """Pass on the client's input; return None at its end, or the reason to detach."""
    keys = DetachFilter(streams.detach_keys) if streams.raw and streams.detach_keys else None
    try:
        while data := await client.read():
            if stream is None or not streams.stdin:
                continue
            if keys is None:
                await stream.write(data)
                continue
            passed, is_detach = keys.feed(data)
            if passed:
                await stream.write(passed)
            if is_detach:
                return StreamEnd.DETACHED
    except ConnectionError:
        return StreamEnd.CLIENT_GONE
    if stream is not None and streams.stdin and not streams.raw:
        stream.write_eof()
    return None
