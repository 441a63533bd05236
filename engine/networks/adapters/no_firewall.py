"""A no-op firewall, used when both `iptables` and `ip6tables` are false."""

from __future__ import annotations

from collections.abc import Collection, Sequence, Set
from contextlib import suppress

import structlog

from engine.networks.adapters.nft_context import FirewallFailed
from engine.networks.adapters.nftables import ForeignTable, Nftables
from engine.networks.core.firewall import MasqueradedClients, NetworkRules, PortMapping
from engine.networks.ports.network import RepairResult

log = structlog.get_logger(__name__)


class NoFirewall:
    """Implements `Firewall`; only removes rules left over from a run with the firewall enabled."""

    def __init__(self, table: str) -> None:
        self._table = table

    async def rebuild(
        self,
        networks: Sequence[NetworkRules],
        mappings: Sequence[PortMapping],
        tunnel_ports: Collection[int],
    ) -> None:
        """Remove the table, and the accept rules for these networks in other programs' chains."""
        nftables = Nftables(self._table)
        try:
            with suppress(ForeignTable):
                await nftables.clear(networks)
        except FirewallFailed as error:
            # A host without nftables has none of our rules.
            log.info("firewall.not_cleaned", reason=error.message)
        finally:
            nftables.close()

    async def add_network(self, rules: NetworkRules) -> None:
        """Do nothing."""

    async def remove_network(self, rules: NetworkRules) -> None:
        """Do nothing."""

    @property
    def isolates_ports(self) -> bool:
        """Always False: the bridges isolate their ports themselves."""
        return False

    async def isolate_ports(self) -> None:
        """Do nothing."""

    async def remove_port_isolation(self) -> None:
        """Do nothing."""

    async def masquerade_clients(self, clients: Set[MasqueradedClients]) -> None:
        """Do nothing."""

    async def block_tunnel_ports(self, ports: Collection[int]) -> None:
        """Do nothing."""

    async def publish(self, mappings: Sequence[PortMapping]) -> None:
        """Do nothing."""

    async def unpublish(self, mappings: Sequence[PortMapping]) -> None:
        """Do nothing."""

    async def remove_table(self) -> None:
        """Do nothing."""

    async def block_routing(self, version: int, interfaces: Collection[str]) -> None:
        """Do nothing."""

    async def allow_routing(self) -> None:
        """Do nothing."""

    async def open_interface(self, name: str, *, is_forwarding: bool) -> None:
        """Do nothing."""

    async def close_interface(self, name: str) -> None:
        """Do nothing."""

    async def restore_accept_rules(self) -> RepairResult:
        """Do nothing."""
        return RepairResult()

    def close(self) -> None:
        """Do nothing."""
