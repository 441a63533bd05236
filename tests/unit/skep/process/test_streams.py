"""Writes on the daemon's event loop."""

import asyncio
from subprocess import PIPE

import pytest
import uvloop

from skep.process.streams import read_within_limit, send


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


async def test_read_accepts_the_limit_and_stops_at_the_first_chunk_past_it() -> None:
    async def stream(chunks):
        for chunk in chunks:
            yield chunk

    chunks = iter([b"ab", b"cde", b"unread"])

    assert await read_within_limit(stream([b"ab", b"cd"]), 4) == b"abcd"
    assert await read_within_limit(stream(chunks), 4) is None
    assert list(chunks) == [b"unread"]
