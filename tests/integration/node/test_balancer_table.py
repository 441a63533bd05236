"""Rebuilds of a sandbox's table of virtual IPs, on the real kernel."""

from __future__ import annotations

import re

from engine.overlay.adapters.sandbox_nft import SandboxNft
from engine.overlay.balance import rebuild_balancer
from engine.overlay.core.balance import TABLE, BalancerTable
from tests.integration.cluster.lan import run
from tests.integration.node.overlay_flows import pair
from tests.integration.node.routing_mesh import netns

__all__ = ["netns", "pair"]

KEPT = {"10.0.7.100": {"10.0.7.2": 1, "10.0.7.3": 1}, "fd07::100": {"fd07::2": 1}}


def list_table(netns, *options):
    return run("nsenter", f"--net={netns}", "nft", *options, "list", "table", "inet", TABLE)


def list_handles(netns):
    return re.findall(r"(?:table|chain) .* # handle \d+", list_table(netns, "--handle"))


async def test_rebuild_replaces_rules_and_elements_but_keeps_the_hooks(netns):
    """A connection is refused if it starts while the kernel swaps a chain's hook."""
    nft, table = SandboxNft(), BalancerTable()
    await nft.run("k", netns, table.rebuild(KEPT))
    content, handles = list_table(netns), list_handles(netns)
    await nft.run("k", netns, table.update({"10.0.7.101": {"10.0.7.8": 2}}, removed=["fd07::100"]))

    await nft.run("k", netns, BalancerTable().rebuild(KEPT))

    nft.close("k")
    assert sorted(list_table(netns).split()) == sorted(content.split())
    assert list_handles(netns) == handles


def test_rebuild_replaces_a_table_with_other_definitions(pair):
    node = pair[0]
    path = node.env.links.namespace_path("a")
    other = f"delete table inet {TABLE}; table inet {TABLE} {{ set virtual4 {{ type mark; }}; }}"
    run("nsenter", f"--net={path}", "nft", other)

    node.run(rebuild_balancer(node.overlay, node.env.store.sandbox("a")))

    assert "type mark" not in list_table(path)
