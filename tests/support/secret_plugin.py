"""A secret driver in a process of its own, which speaks Docker's plugin protocol on a unix socket.

The label `mode` of a secret chooses the answer; see `_answer`. Values end with a call's number.
"""

from __future__ import annotations

import base64
import json
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from typing import Any

VALUE_PREFIX = "plugin-value-7f3a9c"


class SecretPlugin:
    """Starts and stops the plugin's process. It appends each request to the file `journal`."""

    def __init__(self, socket_path: Path, journal: Path) -> None:
        self._socket_path = socket_path
        self._journal = journal
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def requests(self) -> list[dict[str, Any]]:
        """The requests for secrets so far."""
        return [json.loads(line) for line in self._journal.read_text().split("\n")[:-1]]

    def start(self) -> None:
        """Start the plugin, and wait until it listens."""
        self._journal.touch()
        self._socket_path.parent.mkdir(parents=True, exist_ok=True)
        self._socket_path.unlink(missing_ok=True)
        command = [sys.executable, "-I", __file__, str(self._socket_path), str(self._journal)]
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE)
        assert self._process.stdout is not None
        with self._process.stdout as output:
            assert output.readline() == b"listening\n"

    def kill(self) -> None:
        """Kill the plugin. Its socket stays, as after a crash."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@contextmanager
def run_plugin(socket_path: Path, journal: Path) -> Iterator[SecretPlugin]:
    """Run the plugin during the block, and leave no socket or new directory behind."""
    new_directories = [parent for parent in socket_path.parents if not parent.exists()]
    plugin = SecretPlugin(socket_path, journal)
    try:
        plugin.start()
        yield plugin
    finally:
        plugin.kill()
        socket_path.unlink(missing_ok=True)
        for directory in new_directories:
            with suppress(OSError):  # another test's plugin may be there
                directory.rmdir()


def _answer(request: dict[str, Any], number: int) -> tuple[int, object]:
    value = base64.b64encode(f"{VALUE_PREFIX}-{number}".encode()).decode()
    mode = request.get("SecretLabels", {}).get("mode", "")
    if mode == "hang":
        threading.Event().wait()
    if mode == "refuse" or (mode == "refuse-slot-1" and ".1." in request["TaskName"]):
        return 500, {"Err": f"access denied\x1b (request {number})"}
    answers: dict[str, tuple[int, object]] = {
        "": (200, {"Value": value}),
        "empty": (200, {}),
        "huge": (200, {"Value": "AAAA" * 300_000}),
        "not-base64": (200, {"Value": f"{VALUE_PREFIX}!"}),
        "status": (502, VALUE_PREFIX),
    }
    return answers.get(mode, (200, {"Value": value, "DoNotReuse": True}))


class _Handler(BaseHTTPRequestHandler):
    lock = threading.Lock()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        answer: object
        if self.path == "/Plugin.Activate":
            status, answer = 200, {"Implements": ["secretprovider"]}
        else:
            assert self.path == "/SecretProvider.GetSecret"
            with self.lock, Path(sys.argv[2]).open("ab+") as journal:
                journal.write(body + b"\n")
                journal.seek(0)
                number = len(journal.readlines())
            status, answer = _answer(json.loads(body), number)
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())


if __name__ == "__main__":
    ThreadingUnixStreamServer.request_queue_size = socket.SOMAXCONN
    with ThreadingUnixStreamServer(sys.argv[1], _Handler) as server:
        sys.stdout.write("listening\n")
        sys.stdout.flush()
        server.serve_forever()
