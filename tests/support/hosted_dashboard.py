"""A client that talks to a manager's dashboard as the page does."""

from __future__ import annotations

import http.client
import json
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any

from wsproto import ConnectionType, WSConnection, events

from tests.integration.managers.process import ManagerResponse


class PageSocket:
    """An open WebSocket. `status` is its first message, or the status of a refused handshake."""

    def __init__(self, connection: socket.socket, request: events.Request) -> None:
        self.output = b""
        self._connection = connection
        self._protocol = WSConnection(ConnectionType.CLIENT)
        self.send(request)
        if isinstance(response := self.receive(), events.RejectConnection):
            self.status = {"Handshake": response.status_code}
        else:
            assert response.subprotocol == "skep"
            while isinstance(message := self.receive(), events.Ping):
                pass
            self.status = json.loads(message.data)

    def send(self, event: events.Event | bytes) -> None:
        """Send an event, or input."""
        event = events.BytesMessage(event) if isinstance(event, bytes) else event
        self._connection.sendall(self._protocol.send(event))

    def receive(self) -> Any:
        """Return the next event, and add its bytes to `output`."""
        while (event := next(self._protocol.events(), None)) is None:
            self._protocol.receive_data(self._connection.recv(65536) or None)
        if isinstance(event, events.BytesMessage):
            self.output += event.data
        return event

    def read_until(self, text: bytes) -> None:
        """Wait until the output contains a text."""
        while text not in self.output:
            assert not isinstance(self.receive(), events.CloseConnection), self.output

    def wait_closed(self) -> int:
        """Read the rest of the output; return the close code."""
        while not isinstance(event := self.receive(), events.CloseConnection):
            pass
        return event.code


@dataclass
class PageClient:
    """One browser. `host` is the address in its address bar, wherever `connect` leads."""

    host: str
    connect: Callable[[], socket.socket]
    context: ssl.SSLContext
    cookie: str = ""
    key: str = ""

    def request(self, method: str, path: str, body: object = None, **extra: str) -> ManagerResponse:
        """Send a request. A path without a leading slash is below /dashboard/."""
        headers = {"Skep-Session-Key": self.key, "Content-Type": "application/json"}
        headers = {name: v for name, v in (headers | self._build_headers(extra)).items() if v}
        with closing(http.client.HTTPConnection(self.host)) as connection:
            connection.sock = self._open()
            target = path if path.startswith("/") else f"/dashboard/{path}"
            connection.request(method, target, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return ManagerResponse(response.status, response.headers, response.read())

    def log_in(self, **proof: str) -> ManagerResponse:
        """Send a login, and keep the session if it succeeds."""
        response = self.request("POST", "session", proof)
        if response.status == 200:
            self.cookie = response.headers["Set-Cookie"].partition(";")[0]
            self.key = response.json()["Key"]
        return response

    @contextmanager
    def open_stream(self, path: str, **extra: str) -> Iterator[PageSocket]:
        """Open a WebSocket to a path below /dashboard/."""
        headers = [(name.encode(), v.encode()) for name, v in self._build_headers(extra).items()]
        request = events.Request(
            self.host, f"/dashboard/{path}", [], headers, ["skep", f"key.{self.key}"]
        )
        with self._open() as connection:
            yield PageSocket(connection, request)

    def _build_headers(self, extra: dict[str, str]) -> dict[str, str]:
        return {"Origin": f"https://{self.host}", "Cookie": self.cookie, **extra}

    def _open(self) -> socket.socket:
        return self.context.wrap_socket(self.connect(), server_hostname=self.host.partition(":")[0])
