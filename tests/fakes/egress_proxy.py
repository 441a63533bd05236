"""A forward proxy on loopback, and a host name that only this proxy resolves."""

from __future__ import annotations

import select
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

HIDDEN_HOST = "server.behind-proxy.invalid"


@dataclass(frozen=True)
class Answer:
    """A fixed response."""

    status: int
    body: bytes = b""
    content_type: str = "application/json"
    headers: dict[str, str] = field(default_factory=dict)


@dataclass
class EgressProxy:
    """Forwards requests for `HIDDEN_HOST` to 127.0.0.1, and refuses all other hosts.

    answer: the proxy's own response to every request, in place of the server's.
    """

    url: str = ""
    answer: Answer | None = None
    requests: list[str] = field(default_factory=list)


class _Handler(BaseHTTPRequestHandler):
    def read_body(self) -> bytes:
        return self.rfile.read(int(self.headers.get("Content-Length", 0)))

    def send_answer(self, answer: Answer) -> None:
        self.send_response(answer.status)
        length = {"Content-Type": answer.content_type, "Content-Length": str(len(answer.body))}
        for name, value in (length | answer.headers).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(answer.body)

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def _serve(handler: type[_Handler], tls: ssl.SSLContext | None = None) -> Iterator[int]:
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


@contextmanager
def serve_answers(
    respond: Callable[[str], Answer], tls: ssl.SSLContext | None = None
) -> Iterator[int]:
    """Serve responses that depend on the path; yield the port."""

    class Handler(_Handler):
        def do_GET(self) -> None:
            self.read_body()
            self.send_answer(respond(urlsplit(self.path).path))

        do_POST = do_HEAD = do_GET  # noqa: N815 - the base class looks for these names

    with _serve(Handler, tls) as port:
        yield port


@contextmanager
def run_egress_proxy() -> Iterator[EgressProxy]:
    """Run a proxy while the block runs."""
    proxy = EgressProxy()

    class Handler(_Handler):
        def do_GET(self) -> None:
            proxy.requests.append(f"{self.command} {self.path}")
            is_tunnel = self.command == "CONNECT"
            target, body = urlsplit(f"//{self.path}" if is_tunnel else self.path), self.read_body()
            if proxy.answer or target.hostname != HIDDEN_HOST:
                self.send_answer(proxy.answer or Answer(502))
            elif is_tunnel:
                with socket.create_connection(("127.0.0.1", target.port)) as upstream:
                    self.wfile.write(b"HTTP/1.1 200 Connection established\r\n\r\n")
                    _relay(self.connection, upstream)
            else:
                upstream = HTTPConnection("127.0.0.1", target.port)
                path = target._replace(scheme="", netloc="").geturl()
                upstream.request(self.command, path, body, dict(self.headers))
                with upstream.getresponse() as response:
                    headers = {name.title(): value for name, value in response.getheaders()}
                    self.send_answer(Answer(response.status, response.read(), headers=headers))
                upstream.close()

        do_POST = do_HEAD = do_CONNECT = do_GET  # noqa: N815 - as above

    with _serve(Handler) as port:
        proxy.url = f"http://127.0.0.1:{port}"
        yield proxy


def _relay(client: socket.socket, upstream: socket.socket) -> None:
    peers = {client: upstream, upstream: client}
    with suppress(OSError):
        while True:
            for source in select.select(list(peers), [], [])[0]:
                if not (data := source.recv(65536)):
                    return
                peers[source].sendall(data)
