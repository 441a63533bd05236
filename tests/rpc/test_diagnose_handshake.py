"""Looking for the reason of a broken session does no harm by itself."""

from __future__ import annotations

import asyncio
import ssl
import threading
from collections.abc import Iterator
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest
import uvloop

from pki.channels import Credentials
from pki.handshake_errors import diagnose_handshake
from pki.ssl_context import load_credentials
from tests.authority import Authority
from tests.rpc.auth_server import MANAGER, WORKER

ROOT = Authority()
CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
load_credentials(CONTEXT, ROOT.issue(MANAGER).credentials(ROOT.certificate))


class Greeter(BaseRequestHandler):
    """A manager's TLS, without anything behind it."""

    def handle(self) -> None:
        """Shake hands, and wait for the end."""
        with suppress(OSError), CONTEXT.wrap_socket(self.request, server_side=True) as session:
            session.recv(1)


@pytest.fixture
def address() -> Iterator[str]:
    """Lend a manager's port; it is served by other threads than the asking one."""
    with ThreadingTCPServer(("127.0.0.1", 0), Greeter) as server:
        serving = threading.Thread(target=server.serve_forever, args=(0.01,))
        serving.start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        serving.join()


def test_a_handshake_that_is_given_up_leaves_no_traceback_in_the_log(address: str) -> None:
    """The daemon's event loop wrote one when a session ended meanwhile."""
    mine = ROOT.issue(WORKER).credentials(ROOT.certificate)

    assert [] == uvloop.run(_give_up_often(address, mine))


async def _give_up_often(address: str, mine: Credentials) -> list[str]:
    """Return what the event loop complains of."""
    complaints: list[str] = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, told: complaints.append(str(told["message"])))
    for tenths_ms in range(100):
        asking = asyncio.ensure_future(diagnose_handshake(address, mine))
        await asyncio.wait({asking}, timeout=tenths_ms / 10_000)
        asking.cancel()
        await asyncio.wait({asking})
    return complaints
