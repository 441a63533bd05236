"""The connection to a monitor, with a socket pair in the monitor's place."""

from __future__ import annotations

import asyncio
import os
import socket

from engine.runtime.adapters.conmon_stream import ConmonStream
from engine.runtime.adapters.late_output import TIMEOUT_S, PostExitOutput


async def test_output_is_read_although_the_monitor_left_input_unread() -> None:
    """The kernel first reports the unread input as an error, then delivers the output."""
    ours, monitor = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    ours.settimeout(0)
    ours.send(b"never read")
    monitor.send(b"\x02result")
    monitor.close()

    stream = ConmonStream(ours)

    async with asyncio.timeout(10):
        assert await stream.read() == (1, b"result")
        assert await stream.read() is None
    stream.close()


async def test_late_output_ends_when_all_writers_close() -> None:
    """Every command ends this way, so waiting for the timeout would delay them all."""
    (out, out_writer), (err, err_writer) = os.pipe2(os.O_NONBLOCK), os.pipe2(os.O_NONBLOCK)
    late = PostExitOutput([out, err])
    os.write(err_writer, b"last")
    os.close(out_writer)
    os.close(err_writer)

    async with asyncio.timeout(TIMEOUT_S / 2):
        assert await late.read() == (2, b"last")
        assert await late.read() is None
