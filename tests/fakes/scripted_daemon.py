"""An HTTP server on loopback with fixed responses, for tests of the `skep` command."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@dataclass
class ScriptedDaemon:
    """Responds by path: with JSON, or by a function that writes the whole response and closes."""

    url: str = ""
    responses: dict[str, object | Callable[[BaseHTTPRequestHandler], None]] = field(
        default_factory=dict
    )
    requests: list[str] = field(default_factory=list)
    bodies: list[bytes] = field(default_factory=list)
    connections: int = 0


def make_rollout(service: str = "web", state: str = "paused", **fields: object) -> object:
    """Return the JSON of a rollout's status."""
    return {
        "Service": service, "Strategy": "canary", "State": state, "Message": state, "Step": 1,
        "Steps": [], "Share": 0, "StableRevision": 1, "NewRevision": 2, "Since": "",
        "StableTasks": 1, "NewTasks": 1, **fields,
    }  # fmt: skip


@contextmanager
def serve_script() -> Iterator[ScriptedDaemon]:
    """Yield a running server."""
    daemon = ScriptedDaemon()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def setup(self) -> None:
            daemon.connections += 1
            super().setup()

        def do_GET(self) -> None:
            daemon.requests.append(f"{self.command} {self.path}")
            daemon.bodies.append(self.rfile.read(int(self.headers.get("Content-Length", "0"))))
            response = daemon.responses.get(self.path.partition("?")[0])
            if callable(response):
                response(self)
                self.close_connection = True
                return
            body = json.dumps({"message": "not found"} if response is None else response).encode()
            self.send_response_only(404 if response is None else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_HEAD(self) -> None:
            self.send_response_only(200)
            self.end_headers()

        do_POST = do_DELETE = do_GET  # noqa: N815 - the library's names

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        daemon.url = f"tcp://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield daemon
        finally:
            server.shutdown()
