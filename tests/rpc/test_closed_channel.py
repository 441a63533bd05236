"""The agent closes its channel at the end of a session, while its other tasks still have calls."""

from __future__ import annotations

import asyncio

import pytest_asyncio

from agent.adapters.dispatcher_client import GrpcDispatchers
from skep.api.errors import Unavailable
from tests.rpc.servers import (
    build_open_server,
    new_manager_credentials,
    serve_on_loopback,
)

CALLS = {
    "drain": lambda dispatcher: dispatcher.wait_overlays_settled("session", 30, "task"),
    "attach": lambda dispatcher: dispatcher.attach("session", "container", "net", (), ()),
    "release": lambda dispatcher: dispatcher.keep_attachments("session", ()),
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
    """Yield a dispatcher, and a task whose call the manager has received."""
    credentials, manager = new_manager_credentials(), SilentManager()
    server = build_open_server(credentials)
    server.add_service("skep.v1.Overlay", manager)
    async with serve_on_loopback(server) as address:
        dispatcher = GrpcDispatchers().connect(address, credentials)
        call = asyncio.create_task(CALLS[request.param](dispatcher))
        await manager.is_called.wait()
        yield dispatcher, call
        await dispatcher.close()


async def test_closing_the_channel_fails_a_pending_call_as_unavailable(pending):
    dispatcher, call = pending

    await dispatcher.close()

    await asyncio.wait([call])
    assert not call.cancelled()
    assert isinstance(call.exception(), Unavailable)


async def test_cancelled_caller_stays_cancelled_while_the_channel_closes(pending):
    dispatcher, call = pending

    call.cancel()
    await dispatcher.close()

    await asyncio.wait([call])
    assert call.cancelled()
