"""Writes on the daemon's event loop."""

import asyncio
from subprocess import PIPE

import pytest
import uvloop

from process.streams import send


def test_write_to_an_exited_process_raises_connection_error():
    async def scenario():
        process = await asyncio.create_subprocess_exec("head", "-c2", stdin=PIPE, stdout=PIPE)
        await send(process.stdin, b"a", b"b")
        assert await process.stdout.read() == b"ab"
        await process.wait()
        for _ in range(2):  # The first failure closes the pipe, if the exit did not.
            with pytest.raises(ConnectionError):
                await send(process.stdin, bytes(1 << 20))

    uvloop.run(scenario())
