"""Dual-stack nodes and namespaces for the tests of the routing mesh."""

from __future__ import annotations

import secrets
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine.overlay.ingress import close_ingress, open_ingress
from engine.overlay.networks import put_overlay
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_harness import NET, OverlayNode, member, network, overlay_nodes

DUAL = (("10.0.7.0/24", 4097), ("fd07::/64", 4098))
PORT = 7000
DualStackAddress = tuple[str, str]


@pytest.fixture
def pair() -> Iterator[list[OverlayNode]]:
    """Yield two nodes with the ingress network: the task t1 on the first, t2 on the other."""
    with overlay_nodes(2) as nodes:
        node1, node2 = nodes
        for number, node in enumerate(nodes, start=1):
            record = network(node.address, NET, *DUAL, internal=False, is_ingress=True)
            node.run(put_overlay(node.overlay, record))
            node.start(f"t{number}", *addresses_of(number))
        for node, first, second in ((node1, None, node2), (node2, node1, None)):
            owners = {"t1": first, "t2": second, "n1": first, "n2": second}
            node.set_members(
                {
                    name: member(owner, name, *addresses_of(number))
                    for number, (name, owner) in zip((1, 2, 11, 12), owners.items(), strict=True)
                },
                replace_all=True,
            )
        for number, node in enumerate(nodes, start=11):
            node.run(open_ingress(node.overlay, NET, addresses_of(number)))
        yield nodes
        for node in nodes:
            node.run(close_ingress(node.overlay))


def addresses_of(number: int) -> DualStackAddress:
    """Return a member's IPv4 and IPv6 addresses."""
    return f"10.0.7.{number + 1}", f"fd07::{number + 1:x}"


def netns_of(node: OverlayNode, name: str) -> Path:
    """Return the path of a task's network namespace."""
    return Path(node.env.links.namespace_path(name))


@pytest.fixture
def netns() -> Iterator[str]:
    """Yield a network namespace."""
    name = f"mesh-{secrets.token_hex(3)}"
    run("ip", "netns", "add", name)
    yield f"/run/netns/{name}"
    run("ip", "netns", "del", name)
