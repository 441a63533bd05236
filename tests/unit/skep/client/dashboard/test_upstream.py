"""Reuse and loss of the connections to the daemon."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from skep.client.core.endpoint import parse_endpoint
from skep.client.dashboard.abort import AbortSignal
from skep.client.dashboard.upstream import UpstreamPool
from skep.dashboard.core.operations import resolve_call
from skep.dashboard.core.responses import BadGateway

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


def test_parallel_requests_reuse_their_connections(page, scripted_daemon) -> None:
    barrier = threading.Barrier(5, timeout=60)

    def respond_together(handler) -> None:
        barrier.wait()
        handler.wfile.write(OK)
        handler.handle_one_request()

    scripted_daemon.responses["/nodes/a"] = respond_together
    with ThreadPoolExecutor(5) as threads:
        statuses = {response.status for response in threads.map(page.call, ["GET /nodes/a"] * 20)}

    assert (statuses, scripted_daemon.connections) == ({200}, 5)


@pytest.mark.parametrize("line", ["GET /nodes/a/drain", "POST /nodes/a/drain"])
def test_closed_idle_connection_is_replaced(line, page, scripted_daemon) -> None:
    scripted_daemon.responses["/nodes/a/drain"] = lambda handler: handler.wfile.write(OK)

    assert [page.call(line).status for _ in range(3)] == [200] * 3
    assert scripted_daemon.requests == [line] * 3


@pytest.mark.parametrize("response", [b"", OK[:-1]])
def test_write_with_a_lost_response_is_not_repeated(response, page, scripted_daemon) -> None:
    scripted_daemon.responses["/nodes/a/drain"] = lambda handler: handler.wfile.write(response)
    page.call("GET /cluster/status")

    assert page.call("POST /nodes/a/drain").status == 502
    assert scripted_daemon.requests.count("POST /nodes/a/drain") == 1


@pytest.mark.parametrize(
    ("failure", "message", "relays"),
    [
        ("echo 'Permission denied (publickey)' >&2; exit 255", "cannot log in", ["docker"]),
        ("exit 127", "neither docker nor skep", ["docker", "skep", "skep"]),
    ],
)
def test_refused_ssh_login_or_relay_is_not_tried_again(
    failure, message, relays, tmp_path, monkeypatch
) -> None:
    ssh = tmp_path / "ssh"
    ssh.write_text(f'#!/bin/sh\nshift $(($# - 1)); echo "${{1%% *}}" >>{ssh}.log; {failure}\n')
    ssh.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    pool = UpstreamPool(parse_endpoint("ssh://node.test"), {})
    call = resolve_call("GET", "/dashboard/api/cluster/status", "")

    for _ in range(2):
        with pytest.raises(BadGateway, match=message), pool.open(call, b"", AbortSignal()):
            pass

    assert (tmp_path / "ssh.log").read_text().split() == relays
