"""Answers the node's probes on loopback, and the other members over mutual TLS."""

from __future__ import annotations

import json
import socket
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any

from skep.postgres_member import etcd
from skep.postgres_member.calls import load_tls
from skep.postgres_member.core.config import PEER_PORT, PROBE_PORT
from skep.postgres_member.monitor import MemberMonitor
from skep.postgres_member.promotion import wait_for_fence

_TIMEOUT_S = 10
_MAX_BODY_BYTES = 1024


def start_servers(monitor: MemberMonitor) -> None:
    """Serve both ports in threads."""
    probes = _JsonServer(("127.0.0.1", PROBE_PORT), partial(_answer_probe, monitor))
    peers = _JsonServer(("", PEER_PORT), partial(_answer_member, monitor))
    # The handshake happens in the request's thread, where a silent client blocks nobody.
    peers.socket = load_tls(is_server=True).wrap_socket(
        peers.socket, server_side=True, do_handshake_on_connect=False
    )
    for server in (probes, peers):
        threading.Thread(target=server.serve_forever, args=(60,), daemon=True).start()


def _answer_probe(monitor: MemberMonitor, path: str, _body: Any) -> object:
    if path == "/fence":
        return wait_for_fence(monitor.config) or None
    if path == "/lag":
        return monitor.measure_lag_bytes()
    report = monitor.report()
    return {"/primary": report.is_primary, "/synced": report.is_synced}.get(path) or None


def _answer_member(monitor: MemberMonitor, path: str, body: Any) -> object:
    method = path.removeprefix(f"/{monitor.config.slot}/")
    if method == "report":
        return asdict(monitor.report())
    if method == "log-end":
        return asdict(monitor.read_log_end())
    if not body or body["group"] != monitor.volumes.group:
        return None
    if method == "admit":
        return etcd.admit(monitor.config, body["slot"])
    if method == "promote":
        etcd.promote(monitor.config, body["slot"])
        return True
    return None


class _JsonServer(ThreadingTCPServer):
    """Responds with the result of `answer`, or with 503 if that is None."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = socket.SOMAXCONN

    def __init__(self, address: tuple[str, int], answer: Callable[[str, Any], object]) -> None:
        super().__init__(address, _JsonHandler)
        self.answer = answer


class _JsonHandler(BaseHTTPRequestHandler):
    server: _JsonServer
    timeout = _TIMEOUT_S
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        body = self.rfile.read(min(int(self.headers["Content-Length"] or 0), _MAX_BODY_BYTES))
        try:
            result = self.server.answer(self.path, json.loads(body or "null"))
            status, content = 503 if result is None else 200, json.dumps(result).encode()
        except OSError as error:
            status, content = 503, str(error).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_POST(self) -> None:
        self.do_GET()
