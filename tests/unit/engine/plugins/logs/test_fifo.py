"""The FIFO of a log plugin that is late, hangs or crashes."""

import asyncio
import os
from collections import deque
from contextlib import closing

import pytest

from engine.plugins.logs.fifo import FifoConnection
from engine.ports.plugins import PluginUnavailable
from tests.fakes.clock import FakeClock


@pytest.fixture
def clock():
    return FakeClock()


@pytest.fixture
def connection(tmp_path, clock):
    with closing(FifoConnection("loki", clock)) as fifo:
        fifo.create(tmp_path / "fifo")
        yield fifo


@pytest.mark.parametrize("fault", ["never opens", "hangs", "crashes"])
async def test_unread_messages_stay_queued(connection, clock, tmp_path, fault):
    messages = deque([b"one", b"two"])
    with (tmp_path / "fifo").open("rb") as reader:
        if fault == "never opens":
            reader.close()
        sending = asyncio.create_task(connection.send(messages))
        while not sending.done():
            await asyncio.sleep(0)
            if fault == "crashes":
                reader.close()
            else:
                clock.advance(1)

    with pytest.raises(PluginUnavailable, match="plugin loki"):
        await sending
    assert [*messages] == [b"one", b"two"]


async def test_plugin_may_open_the_fifo_late(connection, clock, tmp_path):
    sending = asyncio.create_task(connection.send(deque([b"one"])))
    await asyncio.sleep(0)

    with (tmp_path / "fifo").open("rb") as reader:
        clock.advance(1)
        assert await asyncio.to_thread(os.read, reader.fileno(), 9) == b"one"
        await sending
