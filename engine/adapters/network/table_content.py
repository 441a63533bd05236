"""Track the content of our nftables tables, so they can be restored after `nft flush ruleset`."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from engine.core.networks.firewall import (
    MasqueradedClients,
    NetworkRules,
    PortMapping,
    masqueraded_clients_script,
    table_script,
)
from engine.core.networks.port_isolation import isolation_script, isolation_table_name
from engine.core.networks.routing_filter import block_routing_script, parse_routing_filter_tables


class ExpectedRuleset:
    """The expected content of the firewall, port isolation and routing filter tables.

    Not thread-safe: only the nftables thread uses it.

    should_exist:    the firewall table has been built, and has not been removed since.
    isolates_ports:  the table for networks with `enable_icc=false` exists.
    """

    def __init__(self, table: str, families: Collection[int]) -> None:
        self.should_exist = False
        self.isolates_ports = False
        self.clients: frozenset[MasqueradedClients] = frozenset()
        self._families = families
        self._table = table
        self._networks: dict[str, NetworkRules] = {}
        self._port_mappings: dict[PortMapping, None] = {}
        self._tunnel_ports: tuple[int, ...] = ()
        self._blocked_routing: dict[int, Collection[str]] = {}

    @property
    def bridges(self) -> Collection[str]:
        """The bridges of all networks."""
        return self._networks.keys()

    def rebuild_script(
        self,
        networks: Iterable[NetworkRules],
        mappings: Sequence[PortMapping],
        tunnel_ports: Iterable[int],
    ) -> str:
        """Return the script that replaces the table with exactly this content."""
        script = table_script(self._table, networks, mappings, tunnel_ports, self._families)
        return f"{script}\n{masqueraded_clients_script(self._table, frozenset(), self.clients)}"

    def replace(
        self,
        networks: Iterable[NetworkRules],
        mappings: Iterable[PortMapping],
        tunnel_ports: Iterable[int],
    ) -> None:
        """Replace the recorded content of the firewall table."""
        self.should_exist = True
        self._networks = {network.bridge: network for network in networks}
        self._port_mappings = dict.fromkeys(mappings)
        self._tunnel_ports = tuple(tunnel_ports)

    def add_network(self, rules: NetworkRules) -> None:
        """Record a network."""
        self._networks[rules.bridge] = rules

    def remove_network(self, rules: NetworkRules) -> None:
        """Remove a network from the record, if present."""
        self._networks.pop(rules.bridge, None)

    def block_tunnel_ports(self, ports: Iterable[int]) -> None:
        """Record the VXLAN ports that are blocked for containers."""
        self._tunnel_ports = tuple(ports)

    def publish(self, mappings: Iterable[PortMapping]) -> None:
        """Record port mappings."""
        self._port_mappings.update(dict.fromkeys(mappings))

    def unpublish(self, mappings: Iterable[PortMapping]) -> None:
        """Remove port mappings from the record, if present."""
        for mapping in mappings:
            self._port_mappings.pop(mapping, None)

    def allow_routing(self) -> None:
        """Record that routed traffic is allowed again."""
        self._blocked_routing.clear()

    def restore_script(self, ruleset: Mapping[str, Any]) -> str:
        """Return the script that recreates our tables that are missing from `ruleset`, or "".

        Also records the routing filter tables in `ruleset`, which an earlier daemon may have added.
        """
        return "\n".join(self._missing_table_scripts(ruleset))

    def _missing_table_scripts(self, ruleset: Mapping[str, Any]) -> Iterator[str]:
        tables = [item["table"] for item in ruleset.get("nftables", ()) if "table" in item]
        existing_tables = {(table["family"], table["name"]) for table in tables}
        if self.should_exist and ("inet", self._table) not in existing_tables:
            yield self.rebuild_script(
                self._networks.values(), [*self._port_mappings], self._tunnel_ports
            )
        if (
            self.isolates_ports
            and ("bridge", isolation_table_name(self._table)) not in existing_tables
        ):
            yield isolation_script(self._table)
        blocked = parse_routing_filter_tables(ruleset, self._table)
        for version in self._blocked_routing.keys() - blocked.keys():
            yield block_routing_script(self._table, version, self._blocked_routing[version])
        self._blocked_routing |= blocked
