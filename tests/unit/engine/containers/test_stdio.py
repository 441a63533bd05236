"""Copy stdio between a process and one client."""

from __future__ import annotations

import asyncio

from engine.containers.stdio import StreamConfig, StreamEndReason, copy_streams, read_output
from skep.api.frames import Stream
from tests.fakes.client import FakeClient
from tests.fakes.monitor_stream import FakeMonitorStream
from tests.support.frame_decoder import FrameDecoder

ALL_STREAMS = StreamConfig(stdin=True, stdout=True, stderr=True, raw=False)
TERMINAL = StreamConfig(stdin=True, stdout=True, stderr=True, raw=True, detach_keys=b"\x10\x11")


def start_copying(
    client: FakeClient, process: FakeMonitorStream, streams: StreamConfig
) -> asyncio.Task[StreamEndReason]:
    """Copy the streams in the background."""
    return asyncio.create_task(
        copy_streams(client, read_output(process, streams), process, streams)
    )


async def test_output_is_framed_by_stream_until_it_ends() -> None:
    """`docker run` without a TTY expects frames."""
    client, process = FakeClient(), FakeMonitorStream()
    process.output(1, b"out")
    process.output(2, b"err")
    process.end()

    assert await start_copying(client, process, ALL_STREAMS) is StreamEndReason.OUTPUT_ENDED
    assert list(FrameDecoder().feed(bytes(client.received))) == [
        (Stream.STDOUT, b"out"),
        (Stream.STDERR, b"err"),
    ]


async def test_half_close_closes_stdin_but_not_output() -> None:
    """`echo x | docker run -i image cat`."""
    client, process = FakeClient(), FakeMonitorStream()
    copying = start_copying(client, process, ALL_STREAMS)
    client.send(b"x")
    client.end_input()
    await process.until_stdin_closed()

    process.output(1, b"x")
    process.end()

    assert await copying is StreamEndReason.OUTPUT_ENDED
    assert process.typed == b"x"
    assert client.received.endswith(b"x")


async def test_half_close_never_closes_a_terminal() -> None:
    """A terminal signals end of input with ctrl-d instead."""
    client, process = FakeClient(), FakeMonitorStream()
    copying = start_copying(client, process, TERMINAL)
    client.end_input()
    process.output(1, b"$ ")
    await client.until_received(b"$ ")
    process.end()

    await copying

    assert not process.stdin_closed


async def test_unrequested_stream_is_drained() -> None:
    """Unread output would block the process."""
    client, process = FakeClient(), FakeMonitorStream()
    process.output(2, b"err")
    process.output(1, b"out")
    process.end()

    await start_copying(
        client, process, StreamConfig(stdin=False, stdout=True, stderr=False, raw=True)
    )

    assert client.received == b"out"


async def test_client_disconnect_stops_copying() -> None:
    """Copying also stops if the client was not reading."""
    client, process = FakeClient(reads_output=False), FakeMonitorStream()
    copying = start_copying(client, process, ALL_STREAMS)
    process.output(1, b"x")
    await asyncio.sleep(0)

    client.disconnect()

    assert await copying is StreamEndReason.CLIENT_GONE


async def test_input_is_dropped_without_stdin() -> None:
    client, process = FakeClient(), FakeMonitorStream()
    copying = start_copying(
        client, process, StreamConfig(stdin=False, stdout=True, stderr=True, raw=False)
    )
    client.send(b"rm -rf /\n")
    client.end_input()
    process.end()

    await copying

    assert not process.typed
    assert not process.stdin_closed


async def test_detach_keys_do_not_reach_the_process() -> None:
    """The keys, ctrl-p ctrl-q, arrive one at a time."""
    client, process = FakeClient(), FakeMonitorStream()
    copying = start_copying(client, process, TERMINAL)
    for key in (b"ls\n", b"\x10", b"\x11"):
        client.send(key)

    assert await copying is StreamEndReason.DETACHED
    assert process.typed == b"ls\n"
    assert not process.stdin_closed


async def test_partial_detach_sequence_is_forwarded_at_eof() -> None:
    """After EOF, the buffered ctrl-p can no longer start a detach sequence."""
    client, process = FakeClient(), FakeMonitorStream()
    copying = start_copying(client, process, TERMINAL)
    client.send(b"ls\x10")
    client.end_input()
    process.output(1, b"$ ")
    await client.until_received(b"$ ")
    process.end()

    await copying

    assert process.typed == b"ls\x10"


async def test_slow_client_loses_nothing() -> None:
    client, process = FakeClient(reads_output=False), FakeMonitorStream()
    copying = start_copying(client, process, TERMINAL)
    for number in range(100):
        process.output(1, b"%d," % number)
    process.end()
    await asyncio.sleep(0)

    client.resume()
    await copying

    assert client.received == b"".join(b"%d," % number for number in range(100))
