"""Fixtures of the node tests: shared daemons, and daemons for a single test."""

from __future__ import annotations

import os
import secrets
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.node.image_store import ImageStoreHarness
from tests.integration.node.images import BUSYBOX, busybox_archive
from tests.integration.node.network_harness import run
from tests.integration.node.node import Node
from tests.integration.node.registry import BINARY, RegistryServer, run_registry


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skip these tests, with a reason, if the host lacks root or a required binary."""
    missing = [
        name for name in ("docker", "runc", "conmon", "nft", "ip") if shutil.which(name) is None
    ]
    reason = ""
    if os.geteuid() != 0:
        reason = "needs root"
    elif missing or not BUSYBOX.exists():
        reason = f"needs {', '.join(missing) or 'busybox-static'}"
    if reason:
        here = Path(__file__).parent
        for item in items:
            if here in item.path.parents:
                item.add_marker(pytest.mark.skip(reason=reason))


def new_node(*flags: str) -> Node:
    """Return an unstarted daemon with unique directory, bridge and table names."""
    name = secrets.token_hex(3)
    return Node(Path(tempfile.mkdtemp(prefix=f"skep-{name}-")), name, flags)


@contextmanager
def with_busybox(node: Node) -> Iterator[Node]:
    """Start a daemon, load the busybox image, and destroy the daemon afterwards."""
    try:
        node.start()
        node.docker("load", stdin=busybox_archive())
        yield node
    finally:
        node.destroy()


@pytest.fixture(scope="session")
def shared_daemon() -> Iterator[Node]:
    """Share one daemon with the busybox image across the test session."""
    node = new_node()
    node.may_fork = False  # tests measure its memory
    with with_busybox(node):
        yield node


@pytest.fixture
def daemon(shared_daemon: Node) -> Iterator[Node]:
    """Yield the shared daemon, and remove the test's containers and volumes afterwards."""
    yield shared_daemon
    shared_daemon.remove_containers()
    shared_daemon.remove_volumes()
    shared_daemon.await_nothing_left()


@pytest.fixture(scope="session")
def _spare_daemon() -> Iterator[Node]:
    with with_busybox(new_node()) as node:
        yield node


@pytest.fixture
def killable_daemon(_spare_daemon: Node) -> Iterator[Node]:
    """Yield a daemon that the test may kill and restart, and empty it afterwards."""
    _spare_daemon.revive()
    yield _spare_daemon
    _spare_daemon.revive()
    _spare_daemon.remove_containers()
    _spare_daemon.docker("network", "prune", "-f")
    _spare_daemon.remove_volumes()
    _spare_daemon.await_nothing_left()


@pytest.fixture
def fresh_daemon() -> Iterator[Node]:
    """Yield a private daemon, whose images and networks the test may change."""
    with with_busybox(new_node()) as node:
        yield node


@pytest.fixture
def parent() -> Iterator[str]:
    """Create a veth pair on the host, and yield the name of one end."""
    name = f"s{secrets.token_hex(3)}"
    run("ip", "link", "add", name, "type", "veth", "peer", "name", f"{name}p")
    for link in (name, f"{name}p"):
        run("ip", "link", "set", link, "up")
    yield name
    run("ip", "link", "del", name)


@pytest.fixture(scope="module")
def registry() -> Iterator[RegistryServer]:
    """Yield a registry without authentication."""
    if BINARY is None:
        pytest.skip("needs docker-registry")
    with run_registry() as server:
        yield server


@pytest.fixture
def images(tmp_path: Path) -> Iterator[ImageStoreHarness]:
    """Yield an empty image store."""
    store = ImageStoreHarness(tmp_path)
    yield store
    store.snapshotter.close()
