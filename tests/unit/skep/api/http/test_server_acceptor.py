"""Accepting a burst of connections."""

import asyncio
import socket
from contextlib import ExitStack

from skep.api.http.server import Acceptor
from tests.support.waiting import step_until


async def test_burst_is_accepted_in_one_iteration() -> None:
    class Closer(asyncio.Protocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            served.append(transport)
            transport.close()

    served: list[asyncio.BaseTransport] = []
    listening = socket.create_server(("127.0.0.1", 0))
    acceptor = Acceptor(listening, Closer)
    with ExitStack() as clients:
        for _ in range(20):
            clients.enter_context(socket.create_connection(listening.getsockname()))
        await step_until(lambda: bool(served))

        await acceptor.close()

    assert len(served) == 20
