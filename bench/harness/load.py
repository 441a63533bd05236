"""A load generator for unix sockets: concurrent clients in one thread, at a few µs a request.

A client is a generator. It yields the requests of one operation, each encoded by `encode_request`,
gets the body of each response, and yields None when the operation is complete.
"""

from __future__ import annotations

import select
import socket
import time
from collections.abc import Generator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

import httptools

Client = Generator[bytes | None, bytes, None]

_TIMEOUT_S = 60.0


@dataclass(frozen=True)
class LoadResult:
    """The rate of operations, and their durations in ascending order."""

    rate: float
    durations_s: list[float]

    def percentile_ms(self, percent: int) -> float:
        """Return the duration that this share of the operations does not exceed."""
        return self.durations_s[len(self.durations_s) * percent // 100] * 1000


def encode_request(method: str, target: str, body: bytes = b"") -> bytes:
    """Return a request, with the headers that the `docker` command sends."""
    head = (
        f"{method} /v1.41{target} HTTP/1.1\r\nHost: api.moby.localhost\r\n"
        "User-Agent: Docker-Client/28.5.2 (linux)\r\n"
    )
    if body:
        head += f"Content-Length: {len(body)}\r\nContent-Type: application/json\r\n"
    return f"{head}\r\n".encode() + body


def repeat_get(target: str) -> Client:
    """Return a client that repeats one GET."""
    request = encode_request("GET", target)
    while True:
        yield request
        yield None


def run_load(path: str, clients: Sequence[Client], seconds: float) -> LoadResult:
    """Run each client on its own connection. Raise RuntimeError on an HTTP error."""
    durations_s: list[float] = []
    with ExitStack() as stack:
        epoll = stack.enter_context(select.epoll())
        connections = {}
        for client in clients:
            sock = stack.enter_context(socket.socket(socket.AF_UNIX))
            sock.connect(path)
            epoll.register(sock, select.EPOLLIN)
            connections[sock.fileno()] = _Connection(sock, client)
        start_s = time.perf_counter()
        for connection in connections.values():
            connection.start_operation(start_s)
        while connections:
            if not (events := epoll.poll(_TIMEOUT_S)):
                raise TimeoutError(f"{path} does not respond")
            for fd, _ in events:
                connection = connections[fd]
                if connection.receive():
                    now_s = time.perf_counter()
                    durations_s.append(now_s - connection.started_s)
                    if now_s < start_s + seconds:
                        connection.start_operation(now_s)
                    else:
                        del connections[fd]
        elapsed_s = time.perf_counter() - start_s
    return LoadResult(len(durations_s) / elapsed_s, sorted(durations_s))


class _Connection:
    """The socket of one client, and the callbacks of its response parser."""

    def __init__(self, sock: socket.socket, client: Client) -> None:
        self.started_s = 0.0
        self._socket = sock
        self._client = client
        self._parser = httptools.HttpResponseParser(self)
        self._chunks: list[bytes] = []
        self._is_complete = False

    def start_operation(self, now_s: float) -> None:
        self.started_s = now_s
        self._socket.sendall(next(self._client) or b"")

    def receive(self) -> bool:
        """Read from the socket, and send the next request; return whether the operation is done."""
        if not (data := self._socket.recv(1 << 16)):
            raise ConnectionResetError("the server has closed the connection")
        self._parser.feed_data(data)
        if not self._is_complete:
            return False
        body, self._is_complete = b"".join(self._chunks), False
        self._chunks.clear()
        if (status := self._parser.get_status_code()) >= 300:
            raise RuntimeError(f"{status}: {body!r}")
        if request := self._client.send(body):
            self._socket.sendall(request)
        return request is None

    def on_body(self, chunk: bytes) -> None:
        self._chunks.append(chunk)

    def on_message_complete(self) -> None:
        self._is_complete = True
