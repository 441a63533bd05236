"""Send a request to a daemon without a client library."""

from __future__ import annotations

import json
from typing import Any

from tests.integration.node.daemon_health import UnixConnection
from tests.integration.node.node import Node

SLEEPER = ("busybox", "sleep", "1000")


def send_request(node: Node, method: str, path: str, body: object = None) -> tuple[int, Any]:
    """Send a request, and return the status and the decoded body."""
    connection = UnixConnection(node)
    content = None if body is None else json.dumps(body)
    connection.request(method, path, content, {"Content-Type": "application/json"})
    reply = connection.getresponse()
    raw = reply.read()
    connection.close()
    return reply.status, json.loads(raw) if raw else None
