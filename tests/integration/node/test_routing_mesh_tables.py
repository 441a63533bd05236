"""Incremental changes to the routing mesh's nftables tables."""

from __future__ import annotations

import re
from collections.abc import Mapping

from engine.overlay.adapters.sandbox_nft import SandboxNft
from engine.overlay.core.mesh import MeshTable
from tests.integration.cluster.lan import run
from tests.integration.node.routing_mesh import netns

__all__ = ["netns"]

PORTS = {("tcp", 8080), ("udp", 53), ("sctp", 7)}


def make_targets(*numbers: int) -> Mapping[tuple[str, int], Mapping[str, int]]:
    """Return these targets, in both address families, for each port."""
    targets = [f"{start}{number} . 80" for number in numbers for start in ("10.0.0.", "fd00::")]
    return {port: dict.fromkeys(targets, 1) for port in PORTS}


async def test_kernel_accepts_each_incremental_change(netns: str) -> None:
    """No change rebuilds the table, which would cost time in proportion to all services."""
    nft = SandboxNft()
    mesh = MeshTable("t", is_host=True)
    sizes = [range(2, last) for last in (3, 5, 12, 4, 3, 2, 7)]

    await nft.run("k", netns, mesh.rebuild({}))
    for size in sizes:
        await nft.run("k", netns, mesh.update(make_targets(*size)))

    target_count = count_targets(netns)
    await nft.run("k", netns, mesh.update({}, PORTS))
    nft.close("k")
    assert 2 * len(PORTS) * len(sizes[-1]) == target_count
    assert count_targets(netns) == 0


def count_targets(netns: str) -> int:
    """Count the targets in the tables."""
    ruleset = run("nsenter", f"--net={netns}", "nft", "list", "table", "inet", "t")
    return len(re.findall(r" \. 80\b", ruleset))
