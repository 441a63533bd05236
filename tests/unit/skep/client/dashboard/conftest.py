"""A loopback dashboard in this process, in front of a scripted daemon."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from socketserver import ThreadingTCPServer

import pytest

from skep.client.core.endpoint import parse_endpoint
from skep.client.dashboard.server import LoopbackDashboard
from skep.client.dashboard.upstream import UpstreamPool
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.support.loopback_dashboard import PageClient


@pytest.fixture
def dashboard(scripted_daemon: ScriptedDaemon) -> Iterator[LoopbackDashboard]:
    scripted_daemon.responses["/cluster/status"] = {}
    upstream = UpstreamPool(parse_endpoint(scripted_daemon.url), {"Authorization": "Bearer own"})
    with ThreadingTCPServer(("127.0.0.1", 0), lambda sock, *_: dashboard.serve(sock)) as listener:
        dashboard = LoopbackDashboard(upstream, "prod", listener.server_address[1])
        errors: list[object] = []
        listener.handle_error = lambda *_: errors.append(sys.exception())
        threading.Thread(target=listener.serve_forever, args=(0.01,)).start()
        yield dashboard
        listener.shutdown()
    # The listener has joined all threads, so a thread that outlives its browser fails the test.
    dashboard.close()
    assert errors == []


@pytest.fixture
def page(dashboard: LoopbackDashboard) -> PageClient:
    """Return a client that is logged in."""
    client = PageClient(dashboard.create_login_url(""))
    assert client.log_in().status == 200
    return client
