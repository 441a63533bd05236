"""A daemon on a small disk that tests can fill."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

SIZE_MIB = 32
NO_SPACE = "no space left on device"


@pytest.fixture
def small_daemon() -> Iterator[Node]:
    """Yield a daemon with a 32 MiB data root and the busybox image."""
    node = new_node()
    data = node.root / "data"
    data.mkdir(parents=True)
    subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={SIZE_MIB}m", "skep-small", data], check=True
    )
    with with_busybox(node):
        yield node


def free_space(node: Node) -> int:
    """Return the free space in units of 64 KiB, to hide the growth of the database's WAL."""
    disk = os.statvfs(node.root / "data")
    return disk.f_bavail * disk.f_frsize >> 16


def assert_usable(node: Node, before: int) -> None:
    """Assert that the space was freed, and that images, volumes and containers can be created."""
    wait_until(
        lambda: free_space(node) >= before - 8,
        f"the space to come back: {free_space(node)}/{before}",
    )
    assert node.docker("run", "--rm", "-v", "/v", "busybox", "echo", "ok").stdout == "ok\n"
    node.docker("tag", "busybox", "busybox:other")
    assert "busybox:other" in node.docker("rmi", "busybox:other").stdout
    assert not list((node.root / "data" / "images" / "incoming").iterdir())
    assert not list((node.root / "data" / "images" / "partial").iterdir())
