"""A server that answers `docker stack deploy` as an empty swarm does, and records the specs."""

from __future__ import annotations

import json
import socketserver
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit


class Recorder(socketserver.ThreadingUnixStreamServer):
    """Holds the bodies of the create requests, by kind. Every object that is looked up exists."""

    daemon_threads = True

    def __init__(self, socket: Path) -> None:
        super().__init__(str(socket), _Handler)
        self.created: dict[str, list[dict[str, Any]]] = defaultdict(list)


class _Handler(BaseHTTPRequestHandler):
    server: Recorder

    def do_HEAD(self) -> None:
        self._respond(200, None)

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        filters = json.loads(parse_qs(url.query).get("filters", ["{}"])[0])
        match url.path.split("/")[2:]:
            case ["info"]:
                self._respond(200, {"Swarm": {"ControlAvailable": True}})
            case ["networks", _]:
                self._respond(200, {"Scope": "swarm"})
            case [_]:
                self._respond(200, [{"Spec": {"Name": name}} for name in filters.get("name", ())])
            case _:
                self._respond(404, {"message": "not found"})

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.created[self.path.split("/")[2]].append(body)
        self._respond(201, {})

    def _respond(self, status: int, body: object) -> None:
        self.send_response_only(status)
        self.send_header("Api-Version", "1.50")
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if body is not None:
            self.wfile.write(json.dumps(body).encode())


@contextmanager
def record(socket: Path) -> Iterator[Recorder]:
    """Serve on a unix socket."""
    with Recorder(socket) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
