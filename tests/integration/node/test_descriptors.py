"""File descriptor exhaustion, with a daemon that may open 2,000 files."""

from __future__ import annotations

import resource
import secrets
import socket
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

LIMIT = 2000


class LimitedNode(Node):
    """A daemon under `ulimit -n 2000`."""

    @property
    def command(self) -> list[str]:
        """The daemon's command line."""
        return ["prlimit", f"--nofile={LIMIT}:{LIMIT}", *super().command]


@pytest.fixture
def limited() -> Iterator[Node]:
    """Yield a daemon that has the limit and the busybox image."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 2 * LIMIT:
        pytest.skip("needs twice as many descriptors for the clients")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2 * LIMIT), hard))
    name = secrets.token_hex(3)
    node = LimitedNode(Path(tempfile.mkdtemp(prefix=f"skep-{name}-")), name)
    try:
        node.start()
        node.docker("load", stdin=busybox_archive())
        yield node
    finally:
        node.destroy()
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def count_open_files(node: Node) -> int:
    """Return the number of the daemon's open descriptors."""
    assert node.process is not None
    return len(list(Path(f"/proc/{node.process.pid}/fd").iterdir()))


def is_accepted_or_exhausted(client: socket.socket, node: Node) -> bool:
    """Return whether the client connected or the daemon ran out; False on a full backlog."""
    try:
        client.connect(str(node.socket))
    except BlockingIOError:
        return count_open_files(node) >= LIMIT
    return True


def test_daemon_survives_descriptor_exhaustion_by_clients(limited: Node) -> None:
    """Containers keep running, and the daemon recovers once the clients disconnect."""
    limited.docker("run", "-d", "--name", "steady", "busybox", "sleep", "1000")
    before = count_open_files(limited)
    with ExitStack() as clients:
        peak = 0
        for _ in range(LIMIT + 300):
            client = clients.enter_context(socket.socket(socket.AF_UNIX))
            client.settimeout(0)
            is_settled = partial(is_accepted_or_exhausted, client, limited)
            wait_until(is_settled, "the daemon to take the client, or to have no descriptor left")
            peak = max(peak, count_open_files(limited))
            if peak >= LIMIT:
                break
        assert limited.process is not None
        assert limited.process.poll() is None
        assert peak > LIMIT - 100

    wait_until(lambda: count_open_files(limited) <= before + 8, "the descriptors to come back", 60)
    assert limited.docker("run", "--rm", "busybox", "echo", "ok").stdout == "ok\n"
    assert limited.docker("exec", "steady", "echo", "hi").stdout == "hi\n"


def test_many_containers_fit_under_the_limit(limited: Node) -> None:
    """Each container costs only a few descriptors."""
    before = count_open_files(limited)
    for number in range(10):
        limited.docker("run", "-d", "--name", f"many-{number}", "busybox", "sleep", "1000")

    assert count_open_files(limited) - before <= 10 * 8
