"""A manager that keeps its name and gets another address, as a pod does."""

from __future__ import annotations

import asyncio
import socket
from functools import partial

import pytest

from manager.server.manager_client import ManagerClient
from skep.pki.manager_channel import open_manager_channel
from tests.rpc.servers import build_open_server, new_manager_credentials
from tests.support.waiting import until


async def test_name_is_resolved_again_after_a_lost_connection(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    credentials, loop = new_manager_credentials(), asyncio.get_running_loop()
    before, after = build_open_server(credentials), build_open_server(credentials)
    channel = open_manager_channel("manager:2377", credentials)
    client = ManagerClient(lambda _: channel)

    async def resolve(port: int, *_: object, **__: object) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))]

    async with after.serve("127.0.0.1:0") as new_port:
        async with before.serve("127.0.0.1:0") as old_port:
            monkeypatch.setattr(loop, "getaddrinfo", partial(resolve, old_port))
            await client.connect("manager:2377")
            await client.connect("manager:2377")
            assert len(before.connections) == 1
        monkeypatch.setattr(loop, "getaddrinfo", partial(resolve, new_port))
        await until(lambda: not channel.connections)

        await client.connect("manager:2377")

        assert len(after.connections) == 1
        await client.reset()
