"""An authorization plugin on a Unix socket, which keeps the calls that it gets."""

from __future__ import annotations

import base64
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from typing import Any


@dataclass(frozen=True)
class Call:
    """A call of `AuthZReq` or `AuthZRes`."""

    method: str
    fields: dict[str, Any]

    @property
    def request(self) -> str:
        return f"{self.fields['RequestMethod']} {self.fields['RequestUri']}"

    def get_body(self, name: str = "RequestBody") -> Any:
        return json.loads(base64.b64decode(self.fields[name])) if name in self.fields else None


def deny_privileged(call: Call) -> object:
    """Read the body by exact keys, as the policies of Open Policy Agent do."""
    is_privileged = (call.get_body() or {}).get("HostConfig", {}).get("Privileged")
    return {"Allow": not is_privileged, "Msg": "no privileged containers"}


class AuthorizationPlugin(ThreadingUnixStreamServer):
    """Responds to each call with the result of `decide`."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, path: Path) -> None:
        super().__init__(str(path), _Handler)
        self.calls: list[Call] = []
        self.decide: Callable[[Call], object] = deny_privileged


class _Handler(BaseHTTPRequestHandler):
    server: AuthorizationPlugin

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        answer: object = {"Implements": ["authz"]}
        if self.path != "/Plugin.Activate":
            call = Call(self.path.removeprefix("/AuthZPlugin."), json.loads(body))
            self.server.calls.append(call)
            answer = self.server.decide(call)
        with suppress(ConnectionError):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + json.dumps(answer).encode())


@contextmanager
def run_authorization_plugin(path: Path) -> Iterator[AuthorizationPlugin]:
    """Run the plugin during the block, and leave no socket or new directory behind."""
    new_directories = [parent for parent in path.parents if not parent.exists()]
    path.parent.mkdir(parents=True, exist_ok=True)
    with AuthorizationPlugin(path) as plugin:
        threading.Thread(target=plugin.serve_forever, args=(0.01,)).start()
        try:
            yield plugin
        finally:
            plugin.shutdown()
            path.unlink()
            for directory in new_directories:
                with suppress(OSError):  # another test's plugin may be there
                    directory.rmdir()
