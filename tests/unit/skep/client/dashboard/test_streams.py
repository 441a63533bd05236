"""Streams and terminals as WebSockets."""

from __future__ import annotations

import os
import threading

import pytest
from wsproto.events import CloseConnection, Ping, Pong

EVENTS, EXEC = "/cluster/event-stream", "/exec/1/start"
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
UPGRADED = b"HTTP/1.1 101 UPGRADED\r\n\r\n"


class SilentResponse:
    """Sends a head, and waits until the dashboard closes the connection."""

    def __init__(self, head: bytes) -> None:
        self._head = head
        self.started, self.ended = threading.Event(), threading.Event()

    def __call__(self, handler) -> None:
        handler.wfile.write(self._head)
        self.started.set()
        try:
            handler.rfile.read()
        finally:
            self.ended.set()


@pytest.mark.parametrize(("end", "code"), [(b"0\r\n\r\n", 1000), (b"", 1011)])
def test_close_code_tells_whether_the_body_is_complete(end, code, page, scripted_daemon) -> None:
    response = CHUNKED + b"2\r\nab\r\n" + end
    scripted_daemon.responses[EVENTS] = lambda handler: handler.wfile.write(response)

    with page.open_stream(EVENTS) as stream:
        assert stream.handshake.subprotocol == "skep"
        assert stream.read_status() == {"Status": 200}
        assert stream.read_to_end() == (b"ab", code)


@pytest.mark.parametrize(
    ("path", "status", "message"),
    [
        (EVENTS, 404, "not found"),
        ("/cluster/backup", 403, "not available"),
        ("/cluster/status", 400, "not a stream"),
        (EXEC, 502, "not upgraded"),
    ],
)
def test_error_is_the_first_message(path, status, message, page, scripted_daemon) -> None:
    scripted_daemon.responses[EXEC] = {}

    with page.open_stream(path) as stream:
        first = stream.read_status()

        assert first["Status"] == status
        assert message in first["message"]
        assert stream.read_to_end() == (b"", 1000)


@pytest.mark.parametrize("missing", ["Key", "Version", "Protocol"])
def test_incomplete_handshake_is_refused(missing, page) -> None:
    fields = {"Key": "a", "Version": "13", "Protocol": "skep"}
    headers = {f"Sec-WebSocket-{name}": fields[name] for name in fields.keys() - {missing}}

    assert page.call(f"GET {EVENTS}", Upgrade="websocket", **headers).status == 400


@pytest.mark.parametrize(("path", "head"), [(EVENTS, b""), (EVENTS, CHUNKED), (EXEC, UPGRADED)])
@pytest.mark.parametrize("how", ["close", "disconnect", "invalid frame"])
def test_closed_socket_ends_the_request(how, path, head, page, scripted_daemon) -> None:
    scripted_daemon.responses[path] = response = SilentResponse(head)
    page.call("GET /cluster/status")
    with page.open_stream(path) as stream:
        assert stream.read_status() if head else response.started.wait(60)

        if how == "close":
            stream.send(CloseConnection(1001))
        elif how == "disconnect":
            stream.socket.close()
        else:
            stream.socket.sendall(b"\xff" * 20)

        assert response.ended.wait(60)
    assert scripted_daemon.connections == 1


def test_logout_ends_a_terminal(page, scripted_daemon) -> None:
    scripted_daemon.responses[EXEC] = response = SilentResponse(UPGRADED)
    with page.open_stream(EXEC) as stream:
        stream.read_status()

        page.request("DELETE /dashboard/session")

        assert stream.read_to_end() == (b"", 1011)
        assert response.ended.wait(60)


def test_silent_stream_answers_pings(page, scripted_daemon) -> None:
    scripted_daemon.responses[EVENTS] = SilentResponse(CHUNKED)
    with page.open_stream(EVENTS) as stream:
        stream.read_status()

        stream.send(Ping(b"a"))

        assert stream.receive() == Pong(b"a")


def test_terminal_loses_neither_early_nor_large_data(page, scripted_daemon) -> None:
    data = os.urandom(5 << 20)

    def echo(handler) -> None:
        handler.wfile.write(UPGRADED + b"$ ")
        handler.wfile.write(handler.rfile.read(len(data)))

    scripted_daemon.responses[EXEC] = echo
    with page.open_stream(EXEC) as stream:
        stream.send(b"")
        stream.send(data)

        assert stream.read_status() == {"Status": 200}
        assert stream.read_to_end() == (b"$ " + data, 1000)
