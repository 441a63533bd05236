"""A real daemon in front of a manager that has too many requests."""

from __future__ import annotations

import resource
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPResponse
from pathlib import Path

from manager.overload.monitor import MAX_REQUESTS
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.swarm import init_swarm, output_or_error
from tests.integration.managers.cpu_limit import limit_cpu
from tests.support.waiting import wait_until

REQUEST_HEAD = b"POST /configs/create HTTP/1.1\r\nHost: skep\r\nContent-Length: 2\r\n\r\n"


@contextmanager
def fill_request_queue(host: Host) -> Iterator[list[socket.socket]]:
    """Keep as many requests in flight as the manager allows, by withholding their bodies."""
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
    clients = []
    with ExitStack() as stack:

        def add_request() -> None:
            client = stack.enter_context(socket.socket(socket.AF_UNIX))
            client.connect(str(host.root / "exec" / "manager.sock"))
            client.sendall(REQUEST_HEAD)
            clients.append(client)

        def is_full() -> bool:
            # The probe can overtake a request, which is then refused and leaves a place free.
            add_request()
            return send_write(host).status == 503

        for _ in range(MAX_REQUESTS):
            add_request()
        wait_until(is_full, "a refusal", 60)
        yield clients


def send_write(host: Host) -> HTTPResponse:
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(host.socket))
        client.sendall(REQUEST_HEAD + b"{}")
        with HTTPResponse(client) as response:
            response.begin()
            return response


def test_daemon_passes_refusals_on_and_stops(start_hosts: Callable[[int], Cluster]) -> None:
    (host,) = start_hosts(1)
    init_swarm(host)
    manager_pid = host.manager_pid()
    assert host.process is not None
    assert manager_pid is not None

    with fill_request_queue(host) as clients:
        assert 1 <= int(send_write(host).headers["Retry-After"]) <= 30
        assert "is overloaded" in output_or_error(host, "config", "create", "c", "/etc/hosts")
        assert "have a leader" not in host.info()["Error"]

        with limit_cpu(manager_pid, 0.02):
            for client in clients:
                with suppress(ConnectionError):  # its request was refused
                    client.sendall(b"{}")
            host.stop()

    assert host.process.returncode == 0
    assert not Path(f"/proc/{manager_pid}").exists()
