"""Prevent a container from connecting to two networks with overlapping subnets.

Local networks never overlap. But managers choose the subnets of cluster networks without
knowing a node's local subnets.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import combinations

from engine.networks.record import LOCAL, NetworkRecord
from skep.api.addresses import overlaps
from skep.api.errors import Forbidden


class SubnetsOverlap(Forbidden):
    """Two networks of a container have overlapping subnets."""

    def __init__(self, network: str, subnet: str, other: str, other_subnet: str) -> None:
        super().__init__(
            f"cannot program an address of {subnet} (network {network}) in sandbox interface "
            f"because it conflicts with existing route {other_subnet} (network {other})"
        )


def check_no_overlap(networks: Iterable[NetworkRecord]) -> None:
    """Reject networks of one container whose subnets overlap. Errors: SubnetsOverlap."""
    for other, network in combinations(networks, 2):
        if other.scope == network.scope == LOCAL:
            continue
        for subnet in network.subnets:
            for other_subnet in other.subnets:
                if overlaps(subnet.subnet, [other_subnet.subnet]):
                    raise SubnetsOverlap(
                        network.name, subnet.subnet, other.name, other_subnet.subnet
                    )
