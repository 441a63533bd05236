"""Clients that disconnect abruptly leak no resources in the daemon.

tests/SECURITY.md lists these attacks.
"""

from __future__ import annotations

import json
import socket
from contextlib import suppress

import pytest

from tests.integration.node.daemon_health import UnixConnection, assert_stays_healthy, connect
from tests.integration.node.hijacked import HijackedClient
from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

CLIENTS = 20


def _request_and_disconnect(
    node: Node, method: str, target: str, head: str = "", content: bytes = b""
) -> None:
    """Send a request, read the first bytes of the response, and disconnect."""
    with connect(node, 1) as connection:
        connection.sendall(f"{method} {target} HTTP/1.1\r\nHost: x\r\n{head}\r\n".encode())
        connection.sendall(content)
        connection.recv(4096)


@pytest.mark.parametrize(
    "target",
    [
        "/containers/{id}/logs?stdout=1&follow=1",
        "/containers/{id}/logs?stdout=1&follow=1&tail=0",
        "/events",
        "/containers/{id}/stats",
    ],
)
def test_disconnect_from_an_endless_stream_leaks_nothing(daemon: Node, target: str) -> None:
    with assert_stays_healthy(daemon):
        container = daemon.docker("run", "-d", "busybox", "yes").stdout.strip()
        for _ in range(CLIENTS):
            _request_and_disconnect(daemon, "GET", target.format(id=container))


def test_disconnect_during_wait_leaks_nothing(daemon: Node) -> None:
    """The client leaves before any of the response has arrived."""
    with assert_stays_healthy(daemon):
        container = daemon.docker("run", "-d", "busybox", "sleep", "600").stdout.strip()
        for condition in ("not-running", "next-exit", "removed"):
            for _ in range(CLIENTS):
                with connect(daemon) as connection:
                    connection.sendall(
                        f"POST /containers/{container}/wait?condition={condition} HTTP/1.1\r\n"
                        "Host: x\r\nContent-Length: 0\r\n\r\n".encode()
                    )


@pytest.mark.parametrize("reads", [True, False])
def test_disconnect_during_attach_leaks_nothing(daemon: Node, reads: bool) -> None:
    """The client has either read a little, or never read and so caused back-pressure."""
    with assert_stays_healthy(daemon):
        container = daemon.docker("run", "-d", "-i", "busybox", "yes").stdout.strip()
        for _ in range(CLIENTS):
            client = HijackedClient(
                daemon.socket, f"/containers/{container}/attach?stream=1&stdout=1&stdin=1"
            )
            assert client.status == "HTTP/1.1 101 UPGRADED"
            if reads:
                client.socket.recv(65536)
            client.socket.close()


def test_disconnect_during_exec_leaks_nothing(daemon: Node) -> None:
    """The command keeps running without a reader, as it would with a closed terminal."""
    with assert_stays_healthy(daemon):
        container = daemon.docker("run", "-d", "busybox", "sleep", "600").stdout.strip()
        for _ in range(5):
            exec_id = _post(
                daemon,
                f"/containers/{container}/exec",
                {"Cmd": ["yes"], "AttachStdout": True, "AttachStdin": True},
            )["Id"]
            client = HijackedClient(daemon.socket, f"/exec/{exec_id}/start", {"Detach": False})
            assert client.status == "HTTP/1.1 101 UPGRADED"
            client.socket.recv(65536)
            client.socket.close()


def _post(node: Node, target: str, content: object) -> dict[str, str]:
    connection = UnixConnection(node)
    body = json.dumps(content).encode()
    connection.request("POST", target, body, {"Content-Type": "application/json"})
    response: dict[str, str] = json.loads(connection.getresponse().read())
    connection.close()
    return response


@pytest.mark.parametrize("target", ["/images/load", "/images/create?fromSrc=-&repo=half"])
def test_aborted_upload_leaks_nothing(daemon: Node, target: str) -> None:
    """A partial archive creates no image, and its temporary files are deleted."""
    archive = busybox_archive("half:latest")
    before = _list_files(daemon)
    with assert_stays_healthy(daemon):
        for part in (b"", archive[:700], archive[: len(archive) // 2]):
            with connect(daemon) as connection:
                connection.sendall(
                    f"POST {target} HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-tar\r\n"
                    f"Content-Length: {len(archive)}\r\n\r\n".encode()
                )
                connection.sendall(part)

    assert daemon.docker("images", "-q", "half").stdout == ""
    wait_until(lambda: _list_files(daemon) == before, f"{_list_files(daemon) ^ before} to be gone")


def _list_files(node: Node) -> set[str]:
    """Return the files in the data root, except for the database."""
    paths = (node.root / "data").rglob("*")
    return {str(path) for path in paths if path.is_file() and "engine.db" not in path.name}


def test_aborted_download_leaks_nothing(daemon: Node) -> None:
    with assert_stays_healthy(daemon):
        for _ in range(CLIENTS):
            _request_and_disconnect(daemon, "GET", "/images/busybox/get")


def test_pull_from_a_hanging_registry_stops_with_its_last_client(daemon: Node) -> None:
    """The daemon also closes its connection to the registry."""
    with assert_stays_healthy(daemon), socket.create_server(("127.0.0.1", 0)) as registry:
        registry.settimeout(20)
        port = registry.getsockname()[1]
        with connect(daemon) as connection:
            connection.sendall(
                f"POST /images/create?fromImage=127.0.0.1:{port}/box&tag=1 HTTP/1.1\r\n"
                "Host: x\r\nContent-Length: 0\r\n\r\n".encode()
            )
            upstream = _accept_plain(registry)

        with suppress(ConnectionResetError):
            while upstream.recv(65536):
                pass
        upstream.close()


def _accept_plain(registry: socket.socket) -> socket.socket:
    """Return the first plain HTTP connection, with its request read. TLS is tried first."""
    while True:
        upstream, _ = registry.accept()
        upstream.settimeout(20)
        if upstream.recv(65536).startswith(b"GET "):
            return upstream
        upstream.close()
