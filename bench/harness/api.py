"""A minimal HTTP client for unix sockets, fast enough never to be the bottleneck."""

from __future__ import annotations

import http.client
import json
import socket
from typing import Any


class Connection(http.client.HTTPConnection):
    """A kept-alive connection to a daemon's unix socket."""

    def __init__(self, path: str, timeout_s: float = 600) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = path

    def connect(self) -> None:
        """Open the socket."""
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Send a JSON request; return the decoded body, or raise RuntimeError on an HTTP error."""
        data = None if body is None else json.dumps(body)
        headers = {"Content-Type": "application/json"} if data is not None else {}
        self.request(method, f"/v1.41{path}", body=data, headers=headers)
        response = self.getresponse()
        content = response.read()
        if response.status >= 400:
            message = f"{method} {path}: {response.status} {content!r}"
            raise RuntimeError(message)
        return json.loads(content) if content else None

    def read_all(self, path: str) -> int:
        """GET a stream to its end; return the number of bytes."""
        self.request("GET", f"/v1.41{path}")
        response = self.getresponse()
        total = 0
        while chunk := response.read(1 << 20):
            total += len(chunk)
        return total


class Getter:
    """Repeats one GET on one connection with minimal client overhead.

    A full HTTP client takes longer per request than a daemon does, and would hide its speed.
    """

    def __init__(self, path: str, target: str) -> None:
        self._request = f"GET /v1.41{target} HTTP/1.1\r\nHost: x\r\n\r\n".encode()
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self._socket.settimeout(600)
        self._socket.connect(path)

    def get(self) -> None:
        """Send the request and read the response; raise RuntimeError unless it is a 200."""
        self._exchange(self._request)

    def ping(self) -> None:
        """Ping the daemon on this connection."""
        self._exchange(b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n")

    def _exchange(self, request: bytes) -> None:
        self._socket.sendall(request)
        response = self._socket.recv(1 << 20)
        while (end := response.find(b"\r\n\r\n")) < 0:
            response += self._socket.recv(1 << 20)
        if not response.startswith(b"HTTP/1.1 200 "):
            message = f"{request!r}: {response[:200]!r}"
            raise RuntimeError(message)
        head = response[:end].lower()
        _, has_length, rest = head.partition(b"\r\ncontent-length: ")
        if has_length:
            missing = end + 4 + int(rest.split(b"\r\n", 1)[0]) - len(response)
            while missing > 0:
                missing -= len(self._socket.recv(1 << 20))
            return
        while not response.endswith(b"0\r\n\r\n"):
            response = response[-8:] + self._socket.recv(1 << 20)


def hijack(path: str, target: str, body: Any = None) -> socket.socket:
    """POST with an Upgrade header; return the socket, positioned after the response headers."""
    stream = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    stream.settimeout(600)
    stream.connect(path)
    data = json.dumps(body).encode() if body is not None else b""
    stream.sendall(
        f"POST /v1.41{target} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\n\r\n".encode()
        + data
    )
    head = b""
    while not head.endswith(b"\r\n\r\n"):
        head += stream.recv(1)
    if b" 101 " not in head.split(b"\r\n")[0]:
        message = f"{target}: {head!r}"
        raise RuntimeError(message)
    return stream
