"""Choose the addresses of the VXLAN tunnels: the machines' own, or the ones inside WireGuard.

A node's *direct* address is its data path address. The managers always describe members by it, and
each node translates it for itself, by node id: nodes behind different routers may share a direct
address.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.api.types.networking.wireguard import (
    WIREGUARD_NODE_SUBNET,
    WireGuardConfig,
    WireGuardPhase,
    is_wireguard_address,
)

# No interface has this address, so a tunnel with this source address cannot send.
_NO_ADDRESS = str(WIREGUARD_NODE_SUBNET.network_address)


@dataclass(frozen=True, slots=True, kw_only=True)
class TunnelAddressing:
    """The WireGuard phase, with the addresses of this node and of its peers by node id."""

    phase: WireGuardPhase = WireGuardPhase.OFF
    address: str = ""
    port: int = 0
    peers: Mapping[str, str] = field(default_factory=dict)

    @property
    def accepts_both(self) -> bool:
        """Whether peers may send from their direct address and from their WireGuard address."""
        return self.phase in (WireGuardPhase.PREPARING, WireGuardPhase.SWITCHING)

    def choose_source(self, direct: str) -> str:
        """Return the address from which this node sends."""
        return (self.address or _NO_ADDRESS) if self.phase.carries_traffic else direct

    def choose_destination(self, node_id: str, direct: str) -> str:
        """Return the address to which this node sends; "" for a node outside WireGuard."""
        return self.peers.get(node_id, "") if self.phase.carries_traffic else direct

    def may_send_to(self, address: str) -> bool:
        """Return whether a tunnel may have this destination in the current phase."""
        return self.phase is not WireGuardPhase.ON or is_wireguard_address(address)

    def list_pairs(self, own_direct: str, node_id: str, direct: str) -> list[tuple[str, str]]:
        """Return each (own address, peer's address) between which packets may travel."""
        pairs = [] if self.phase is WireGuardPhase.ON else [(own_direct, direct)]
        if self.phase is not WireGuardPhase.OFF:
            pairs.append((self.address, self.peers.get(node_id, "")))
        return [pair for pair in pairs if all(pair)]


def build_addressing(config: WireGuardConfig | None) -> TunnelAddressing:
    """Return the addressing for a node's WireGuard configuration; None means that it is off."""
    if config is None or config.Phase is WireGuardPhase.OFF:
        return TunnelAddressing()
    return TunnelAddressing(
        phase=config.Phase,
        address=config.Address,
        port=config.Port,
        peers={peer.NodeID: peer.Address for peer in config.Peers},
    )
