"""A client that talks to `skep dashboard` as its page does, for tests without a browser."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage
from typing import Any
from urllib.parse import urlsplit

from wsproto import ConnectionType, WSConnection, events


def connect_locally(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), 60)


@dataclass
class PageResponse:
    """A complete response."""

    status: int
    headers: HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class PageSocket:
    """The client's side of a WebSocket."""

    def __init__(self, sock: socket.socket, request: events.Request) -> None:
        self.socket = sock
        self._protocol = WSConnection(ConnectionType.CLIENT)
        self._events = self._read_events()
        self.send(request)
        self.handshake = self.receive()

    def send(self, event: events.Event | bytes) -> None:
        event = events.BytesMessage(event) if isinstance(event, bytes) else event
        self.socket.sendall(self._protocol.send(event))

    def receive(self) -> Any:
        return next(self._events)

    def read_status(self) -> dict[str, Any]:
        return json.loads(self.receive().data)

    def read_until(self, text: bytes) -> None:
        body = b""
        while text not in body:
            body += self.receive().data

    def read_to_end(self) -> tuple[bytes, int]:
        """Return the rest of the body, and the close code."""
        body = bytearray()
        while isinstance(event := self.receive(), events.BytesMessage):
            body += event.data
        return bytes(body), event.code

    def _read_events(self) -> Iterator[events.Event]:
        while data := self.socket.recv(1 << 16):
            self._protocol.receive_data(data)
            yield from self._protocol.events()


class PageClient:
    """A tab that has opened a one-time address."""

    def __init__(
        self, address: str, connect: Callable[[int], socket.socket] = connect_locally
    ) -> None:
        url = urlsplit(address.strip())
        assert url.port, address
        self.host, self.port, self.code = url.netloc, url.port, url.fragment.removeprefix("code=")
        self.cookie = self.key = ""
        self._connect = connect

    def log_in(self) -> PageResponse:
        response = self.request("POST /dashboard/session", {"Token": self.code})
        if response.status == 200:
            self.cookie = response.headers["Set-Cookie"].partition(";")[0]
            self.key = response.json()["Key"]
        return response

    def request(self, line: str, body: object = b"", **headers: str) -> PageResponse:
        connection = HTTPConnection(self.host)
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        with self._connect(self.port) as connection.sock:
            fields = {**self._build_headers(), "Skep-Session-Key": self.key, **headers}
            connection.request(*line.split(), content, fields)
            response = connection.getresponse()
            return PageResponse(response.status, response.headers, response.read())

    def call(self, line: str, body: object = b"", **headers: str) -> PageResponse:
        """Send a request such as `GET /cluster/status` to the API."""
        return self.request(line.replace(" ", " /dashboard/api"), body, **headers)

    @contextmanager
    def open_stream(self, path: str, **headers: str) -> Iterator[PageSocket]:
        fields = {**self._build_headers(), **headers}
        request = events.Request(
            fields.pop("Host", self.host),
            f"/dashboard/api{path}",
            extra_headers=list(fields.items()),
            subprotocols=["skep", f"key.{self.key}"],
        )
        with self._connect(self.port) as sock:
            yield PageSocket(sock, request)

    def _build_headers(self) -> dict[str, str]:
        return {"Origin": f"http://{self.host}", "Cookie": self.cookie}
