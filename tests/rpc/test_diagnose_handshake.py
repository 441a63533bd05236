"""The diagnosis of a failed handshake: when it runs, what it concludes, and its cancellation."""

from __future__ import annotations

import asyncio
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import suppress
from socketserver import BaseRequestHandler, ThreadingTCPServer

import pytest
import uvloop

from agent.link import grpc_connection
from agent.link.messages import SessionRequest, watch_session
from skep.api.errors import Unavailable
from skep.api.types.nodes import NodeDescription
from skep.pki.channels import Credentials
from skep.pki.handshake_errors import CertificateRejected, diagnose_handshake
from skep.pki.manager_channel import open_manager_channel
from skep.pki.ssl_context import load_credentials
from tests.rpc.auth_server import MANAGER, WORKER
from tests.rpc.servers import open_link, serve_grpcio
from tests.support.authority import Authority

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


async def test_connection_that_is_closed_once_is_no_rejection(address: str, monkeypatch) -> None:
    greetings = [b"", b"settings"]

    def greet(handler: HandshakeHandler) -> None:
        with CONTEXT.wrap_socket(handler.request, server_side=True) as session:
            session.sendall(greetings.pop(0))

    monkeypatch.setattr(HandshakeHandler, "handle", greet)
    credentials = ROOT.issue(WORKER).credentials(ROOT.certificate)

    assert await diagnose_handshake(address, credentials) is None


async def test_rejection_by_a_manager_of_an_earlier_release_is_recognized() -> None:
    """Its grpcio server closes the connection without an alert."""
    credentials = Authority("other").issue(WORKER).credentials(ROOT.certificate)
    manager = ROOT.issue(MANAGER).credentials(ROOT.certificate)

    async with serve_grpcio(manager, lambda _: None) as port:
        error = await diagnose_handshake(f"127.0.0.1:{port}", credentials, timeout_s=60)

    assert isinstance(error, CertificateRejected)


async def test_handshake_that_timed_out_is_not_diagnosed(monkeypatch) -> None:
    monkeypatch.setattr(grpc_connection, "_MAX_REJECTION_S", 0.04)
    monkeypatch.setattr("skep.transport.channel._CONNECT_TIMEOUT_S", 0.05)
    credentials = ROOT.issue(WORKER).credentials(ROOT.certificate)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        connector = grpc_connection.GrpcConnector(open_manager_channel)
        client = open_link(f"127.0.0.1:{silent.getsockname()[1]}", credentials, connector)

        with pytest.raises(Unavailable, match="no answer"):
            await anext(watch_session(client, SessionRequest(description=NodeDescription())))

        silent.settimeout(0)
        silent.accept()[0].close()
        with pytest.raises(BlockingIOError):
            silent.accept()


def test_cancelled_handshake_logs_no_traceback(address: str) -> None:
    """The end of a session can cancel the diagnosis at any point of the handshake."""
    credentials = ROOT.issue(WORKER).credentials(ROOT.certificate)

    assert uvloop.run(_cancel_repeatedly(address, credentials)) == []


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
