"""The agent closes its channel at the end of a session, while its other tasks still have calls."""

from __future__ import annotations

import asyncio

import pytest_asyncio

from protos import calls
from protos.skep.v1.overlay_pb2 import AttachRequest, KeepRequest, SettledRequest
from skep.api.errors import Unavailable
from tests.rpc.servers import (
    build_open_server,
    new_manager_credentials,
    open_link,
    serve_on_loopback,
)

CALLS = {
    "drain": lambda link: link.call(calls.WAIT_SETTLED, SettledRequest(limit_ms=30_000), 31),
    "attach": lambda link: link.call(calls.ATTACH, AttachRequest(container_id="container")),
    "release": lambda link: link.call(calls.KEEP_ATTACHMENTS, KeepRequest()),
}


class SilentManager:
    """Receives calls and never responds."""

    def __init__(self):
        self.is_called = asyncio.Event()

    async def _hang(self, _request, _context):
        self.is_called.set()
        await asyncio.Future()

    def __getattr__(self, _method):
        return self._hang


@pytest_asyncio.fixture(params=CALLS)
async def pending(request):
    """Yield a link, and a task whose call the manager has received."""
    credentials, manager = new_manager_credentials(), SilentManager()
    server = build_open_server(credentials)
    server.add_service("skep.v1.Overlay", manager)
    async with serve_on_loopback(server) as address:
        link = open_link(address, credentials)
        call = asyncio.create_task(CALLS[request.param](link))
        await manager.is_called.wait()
        yield link, call
        await link.connection.close()


async def test_closing_the_channel_fails_a_pending_call_as_unavailable(pending):
    link, call = pending

    await link.connection.close()

    await asyncio.wait([call])
    assert not call.cancelled()
    assert isinstance(call.exception(), Unavailable)


async def test_cancelled_caller_stays_cancelled_while_the_channel_closes(pending):
    link, call = pending

    call.cancel()
    await link.connection.close()

    await asyncio.wait([call])
    assert call.cancelled()
