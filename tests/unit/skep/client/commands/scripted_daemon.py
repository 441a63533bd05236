"""Run a command against a daemon that gives prepared responses."""

from __future__ import annotations

import json
import socketserver
import tempfile
import threading
from collections.abc import Sequence
from http.server import BaseHTTPRequestHandler

from skep.client.main import main

ScriptedResponse = tuple[int, object] | None
"""A status and a body; None closes the connection, as a daemon does that stops."""


def run_scripted(responses: Sequence[ScriptedResponse], *words: str, level: str = "0.3.0") -> int:
    """Run a command against these answers, of which it must use all; the last one repeats."""
    remaining = list(responses)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if self.path == "/cluster/compatibility" and level:
                answer: ScriptedResponse = 200, {"Level": level}
            else:
                answer = remaining.pop(0) if remaining else responses[-1]
            if answer is not None:
                self.send_response_only(answer[0])
                self.end_headers()
                self.wfile.write(json.dumps(answer[1]).encode())

        def do_DELETE(self) -> None:
            self.do_GET()

        def do_POST(self) -> None:
            self.do_GET()

    with (
        tempfile.TemporaryDirectory() as directory,
        socketserver.UnixStreamServer(f"{directory}/s", Handler) as server,
    ):
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            code = main([*words, "-H", f"unix://{directory}/s"])
        finally:
            server.shutdown()
    assert remaining == []
    return code
