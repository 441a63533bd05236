"""Checks that the daemon is healthy and has leaked nothing, and raw clients of its socket."""

from __future__ import annotations

import http.client
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.integration.node.node import Node
from tests.support.waiting import wait_until

ECHO = ("run", "--rm", "--network", "none", "busybox", "echo", "well")


def resident_bytes(node: Node) -> int:
    """Return the daemon's resident set size."""
    assert node.process is not None
    pages = int(Path(f"/proc/{node.process.pid}/statm").read_text().split()[1])
    return pages * 4096


def list_descriptors(node: Node) -> list[str]:
    """Return the targets of the daemon's open file descriptors."""
    assert node.process is not None
    targets = []
    for entry in Path(f"/proc/{node.process.pid}/fd").iterdir():
        with suppress(OSError):
            targets.append(str(entry.readlink()))
    return sorted(targets)


@contextmanager
def assert_stays_healthy(node: Node) -> Iterator[None]:
    """Assert that after the block the daemon responds, runs containers and has no leaks."""
    _warm_up(node)
    wait_until(lambda: not any(node.leftovers().values()), "the first container to be gone")
    files = list_descriptors(node)

    yield

    assert b"OK" in exchange(node, b"GET /_ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
    assert node.docker(*ECHO).stdout == "well\n"
    node.remove_containers()
    wait_until(lambda: not any(node.leftovers().values()), "all containers to be gone")
    try:
        wait_until(lambda: len(list_descriptors(node)) <= len(files), "open files to be as before")
    except AssertionError as error:
        message = f"left open: {Counter(list_descriptors(node)) - Counter(files)}"
        raise AssertionError(message) from error


def _warm_up(node: Node) -> None:
    """Make the daemon open its long-lived descriptors, such as the log watcher."""
    container = node.docker("run", "-d", "busybox", "yes").stdout.strip()
    with connect(node) as connection:
        target = f"/containers/{container}/logs?follow=1&stdout=1"
        connection.sendall(f"GET {target} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        assert connection.recv(4096)
    node.docker("rm", "-f", container)


def connect(node: Node, timeout_s: float = 20) -> socket.socket:
    """Return a connection to the API's socket."""
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(timeout_s)
    connection.connect(str(node.socket))
    return connection


def exchange(node: Node, request: bytes) -> bytes:
    """Send raw bytes, and return the response up to the daemon's close."""
    with connect(node) as connection:
        connection.sendall(request)
        received = b""
        while chunk := connection.recv(65536):
            received += chunk
        return received


class UnixConnection(http.client.HTTPConnection):
    """http.client over the API's socket."""

    def __init__(self, node: Node, timeout_s: float = 30) -> None:
        super().__init__("skep", timeout=timeout_s)
        self._node = node

    def connect(self) -> None:
        """Connect to the socket file."""
        self.sock = connect(self._node, self.timeout or 30)
