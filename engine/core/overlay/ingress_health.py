"""The HTTP health response that reports a service's local task count to load balancers."""

from __future__ import annotations

import json

HEAD_LIMIT_BYTES = 8192


def build_health_response(request_head: bytes, service: str, task_count: int) -> bytes:
    """Build the response to a request: 200 if the node has a healthy task, and 503 otherwise.

    Shape:   {"service": {"name": "web"}, "localEndpoints": 2}, for any path.
    Source:  Kubernetes' healthCheckNodePort, which load balancers support.
    """
    method = request_head.partition(b" ")[0]
    if method not in {b"GET", b"HEAD"}:
        return _format_response("405 Method Not Allowed", b"", has_body=True)
    body = json.dumps({"service": {"name": service}, "localEndpoints": task_count}).encode()
    status = "200 OK" if task_count else "503 Service Unavailable"
    return _format_response(status, body, has_body=method == b"GET")


def _format_response(status: str, body: bytes, *, has_body: bool) -> bytes:
    head = (
        f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + (body if has_body else b"")
