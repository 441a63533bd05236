"""Copy the stdio of a process between its monitor (conmon) and an attached client."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from enum import Enum, auto

from msgspec import Struct

from engine.containers.core.detach_keys import DetachFilter
from engine.runtime.ports.runtime import MonitorStream
from skep.api.frames import Stream, frame_header
from skep.api.http.hijack import Duplex

# Up to this size, concatenating the frame header and payload is cheaper than two writes.
_MAX_COPY_BYTES = 1 << 16


class StreamEndReason(Enum):
    """Why copying stopped: the output ended, or the client disconnected or detached."""

    OUTPUT_ENDED = auto()
    CLIENT_GONE = auto()
    DETACHED = auto()


class StreamConfig(Struct, frozen=True, kw_only=True):
    """The streams that a client attaches to; `raw` sends output without frames, as for a TTY.

    `detach_keys` are only recognised in a terminal's input.
    """

    stdin: bool
    stdout: bool
    stderr: bool
    raw: bool
    detach_keys: bytes = b""

    def includes(self, stream_id: int) -> bool:
        """Return whether the client is attached to the given output stream."""
        return self.stdout if stream_id == Stream.STDOUT else self.stderr


class StdioSession(Struct, frozen=True):
    """An accepted attach or exec request; `serve` runs until the output or the connection ends."""

    tty: bool
    serve: Callable[[Duplex], Awaitable[None]]


async def read_output(stream: MonitorStream, config: StreamConfig) -> AsyncGenerator[bytes, None]:
    """Yield a process's output from the requested streams, and discard all other output."""
    while (chunk := await stream.read()) is not None:
        stream_id, payload = chunk
        if not config.includes(stream_id):
            continue
        if config.raw:
            yield payload
        elif len(payload) <= _MAX_COPY_BYTES:
            yield frame_header(stream_id, len(payload)) + payload
        else:
            yield frame_header(stream_id, len(payload))
            yield payload


async def copy_streams(
    client: Duplex,
    output: AsyncIterator[bytes],
    stream: MonitorStream | None,
    config: StreamConfig,
) -> StreamEndReason:
    """Copy `output` to the client, and the client's input to `stream`; return why copying ended.

    The output counts as ended once all of it is in the client socket's buffer. A client that
    half-closes its connection still receives the output; the process's stdin is then closed, unless
    it is a terminal. If `stream` is None, input is read and discarded.
    """
    output_task = asyncio.create_task(_copy_output(client, output))
    input_task = asyncio.create_task(_copy_input(client, stream, config))
    disconnected = asyncio.create_task(client.closed())
    pending: set[asyncio.Task[StreamEndReason | None]] = {output_task, input_task, disconnected}
    try:
        while True:
            done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
            if output_task in done:
                return output_task.result()
            if disconnected in done:
                return StreamEndReason.CLIENT_GONE
            if input_task in done and (end_reason := input_task.result()) is not None:
                return end_reason
    finally:
        tasks = (output_task, input_task, disconnected)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def _copy_output(client: Duplex, output: AsyncIterator[bytes]) -> StreamEndReason:
    async for data in output:
        try:
            await client.write(data)
        except ConnectionError:
            return StreamEndReason.CLIENT_GONE
    await client.flush()
    return StreamEndReason.OUTPUT_ENDED


async def _copy_input(
    client: Duplex, stream: MonitorStream | None, config: StreamConfig
) -> StreamEndReason | None:
    """Forward the client's input; return None at EOF, or the reason to stop copying."""
    detach_filter = DetachFilter(config.detach_keys) if config.raw and config.detach_keys else None
    try:
        while data := await client.read():
            if stream is None or not config.stdin:
                continue
            if detach_filter is None:
                await stream.write(data)
                continue
            forwarded, is_detach = detach_filter.feed(data)
            if forwarded:
                await stream.write(forwarded)
            if is_detach:
                return StreamEndReason.DETACHED
        if stream is not None and detach_filter and (partial_match := detach_filter.finish()):
            await stream.write(partial_match)
    except ConnectionError:
        return StreamEndReason.CLIENT_GONE
    if stream is not None and config.stdin and not config.raw:
        stream.write_eof()
    return None
