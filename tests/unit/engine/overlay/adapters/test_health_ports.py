"""The health response for external load balancers."""

from __future__ import annotations

import json

from engine.overlay.adapters.health_ports import build_health_response


def test_node_with_tasks_responds_200_with_the_count() -> None:
    """The body has the format of Kubernetes' healthCheckNodePort."""
    head, _, body = build_health_response(b"GET /healthz HTTP/1.1\r\n\r\n", "web", 2).partition(
        b"\r\n\r\n"
    )

    assert head.startswith(b"HTTP/1.1 200 OK\r\n")
    assert json.loads(body) == {"service": {"name": "web"}, "localEndpoints": 2}


def test_node_without_tasks_responds_503() -> None:
    assert build_health_response(b"GET / HTTP/1.0\r\n\r\n", "web", 0).startswith(b"HTTP/1.1 503 ")


def test_head_has_no_body_and_post_is_not_allowed() -> None:
    head = build_health_response(b"HEAD / HTTP/1.1\r\n\r\n", "web", 1)

    assert head.endswith(b"\r\n\r\n")
    assert build_health_response(b"POST / HTTP/1.1\r\n\r\n", "web", 1).startswith(b"HTTP/1.1 405 ")
