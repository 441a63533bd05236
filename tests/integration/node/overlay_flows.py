"""Pairs of overlay nodes, and the connections and probes between them."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from engine.overlay.adapters.conntrack import Conntrack
from engine.paths.prober import run_prober
from skep.process.clock import SystemClock
from skep.process.tasks import cancel
from tests.integration.node.overlay_harness import OverlayNode, in_namespace, two_nodes

PORT = 80
CLOSED_PORT = "udp dport 4789 drop"


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Yield two nodes on the network, with container a on the first and b on the second."""
    with two_nodes() as nodes:
        yield nodes


def start_connect(netns_path: Path, address: str) -> socket.socket:
    """Start a non-blocking connection from a namespace."""

    def connect() -> socket.socket:
        client = socket.socket()
        client.settimeout(0)
        client.connect_ex((address, PORT))
        return client

    return in_namespace(netns_path, connect)


def try_receive(client: socket.socket) -> bytes | None:
    """Return the data received so far, or None. Errors: OSError."""
    try:
        return client.recv(100)
    except BlockingIOError:
        return None


def netns_of(node: OverlayNode, name: str) -> Path:
    """Return the path of a container's network namespace."""
    return Path(node.env.links.namespace_path(name))


def has_flow_to(netns_path: Path, address: str) -> bool:
    """Return whether a conntrack flow in a namespace is translated to `address`."""

    def check() -> bool:
        with closing(Conntrack()) as table:
            return any(table.list_flows([address]))

    return in_namespace(netns_path, check)


@contextmanager
def probing(node: OverlayNode) -> Iterator[None]:
    """Run the node's prober."""

    async def start() -> asyncio.Task[None]:
        task = asyncio.create_task(run_prober(node.overlay, SystemClock()))
        await asyncio.sleep(0)
        return task

    task = node.run(start())
    try:
        yield
    finally:
        node.run(cancel(task))
