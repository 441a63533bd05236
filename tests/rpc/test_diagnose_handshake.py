"""Cancelling `diagnose_handshake` has no side effects."""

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


class HandshakeHandler(BaseRequestHandler):
    """Completes a manager's TLS handshake, and serves nothing."""

    def handle(self) -> None:
        """Complete the handshake, and wait until the client closes."""
        with suppress(OSError), CONTEXT.wrap_socket(self.request, server_side=True) as session:
            session.recv(1)


@pytest.fixture
def address() -> Iterator[str]:
    """Yield the address of a TLS server that runs in other threads."""
    with ThreadingTCPServer(("127.0.0.1", 0), HandshakeHandler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


def test_cancelled_handshake_logs_no_traceback(address: str) -> None:
    """The end of a session can cancel the diagnosis at any point of the handshake."""
    credentials = ROOT.issue(WORKER).credentials(ROOT.certificate)

    assert [] == uvloop.run(_cancel_repeatedly(address, credentials))


async def _cancel_repeatedly(address: str, credentials: Credentials) -> list[str]:
    """Cancel diagnoses after increasing delays; return the event loop's error messages."""
    errors: list[str] = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, context: errors.append(str(context["message"])))
    for tenths_ms in range(100):
        diagnosis = asyncio.ensure_future(diagnose_handshake(address, credentials))
        await asyncio.wait({diagnosis}, timeout=tenths_ms / 10_000)
        diagnosis.cancel()
        await asyncio.wait({diagnosis})
    return errors
