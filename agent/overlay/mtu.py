"""Compare the MTU of overlay networks with that of the interface that carries their tunnels."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from agent.core.addresses import Interface
from engine.core.overlay.overlay import default_mtu
from engine.networks.record import NetworkRecord
from engine.overlay.encryption import is_encrypted


def diagnose_mtu(networks: Iterable[NetworkRecord], interfaces: Sequence[Interface]) -> list[str]:
    """Return a message for each overlay network whose largest packets do not fit."""
    problems = []
    for network in networks:
        if network.overlay is None:
            continue
        address = network.overlay.address
        for interface in interfaces:
            limit = default_mtu(address, is_encrypted=is_encrypted(network), link_mtu=interface.mtu)
            if address in map(str, interface.addresses) and network.mtu > limit:
                problems.append(
                    f"network {network.name}: its MTU of {network.mtu} does not fit into tunnels "
                    f"on {interface.name} (MTU {interface.mtu}), so large packets may be lost: "
                    f"create the network again with -o com.docker.network.driver.mtu={limit}"
                )
    return problems
