"""Content of our nftables tables, kept to restore them after a flush of the ruleset."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from engine.core.networks.firewall import (
    MasqueradedClients,
    NetworkRules,
    Publication,
    clients_text,
    table_text,
)
from engine.core.networks.port_isolation import isolation_table, isolation_text
from engine.core.networks.routing_filter import block_routing_text, parse_router_tables


class TableContent:
    """The content of the engine's table, and of the tables that drop routed traffic.

    Only the thread that changes them uses it. `should_exist` is false before the first and after
    the last network. `isolates_ports`: the table for networks with `enable_icc=false` exists.
    """

    def __init__(self, table: str, families: Collection[int]) -> None:
        self.should_exist = False
        self.isolates_ports = False
        self.clients: frozenset[MasqueradedClients] = frozenset()
        self._families = families
        self._table = table
        self._networks: dict[str, NetworkRules] = {}
        self._publications: dict[Publication, None] = {}
        self._tunnel_ports: tuple[int, ...] = ()
        self._routers: dict[int, Collection[str]] = {}

    @property
    def bridges(self) -> Collection[str]:
        """The bridges of all networks."""
        return self._networks.keys()

    def text(
        self,
        networks: Iterable[NetworkRules],
        publications: Sequence[Publication],
        tunnel_ports: Iterable[int],
    ) -> str:
        """Return the transaction that replaces the table by one with exactly this content."""
        table = table_text(self._table, networks, publications, tunnel_ports, self._families)
        return f"{table}\n{clients_text(self._table, frozenset(), self.clients)}"

    def replace(
        self,
        networks: Iterable[NetworkRules],
        publications: Iterable[Publication],
        tunnel_ports: Iterable[int],
    ) -> None:
        """Record exactly this as the table's content."""
        self.should_exist = True
        self._networks = {network.bridge: network for network in networks}
        self._publications = dict.fromkeys(publications)
        self._tunnel_ports = tuple(tunnel_ports)

    def add_network(self, rules: NetworkRules) -> None:
        """Record a network."""
        self._networks[rules.bridge] = rules

    def remove_network(self, rules: NetworkRules) -> None:
        """Forget a network, if known."""
        self._networks.pop(rules.bridge, None)

    def guard_tunnels(self, ports: Iterable[int]) -> None:
        """Record the tunnels' ports."""
        self._tunnel_ports = tuple(ports)

    def publish(self, publications: Iterable[Publication]) -> None:
        """Record publications."""
        self._publications.update(dict.fromkeys(publications))

    def unpublish(self, publications: Iterable[Publication]) -> None:
        """Forget publications, if known."""
        for publication in publications:
            self._publications.pop(publication, None)

    def allow_routing(self) -> None:
        """Record that routed traffic is allowed again."""
        self._routers.clear()

    def restore_text(self, ruleset: Mapping[str, Any]) -> str:
        """Return the transaction that restores tables missing in a ruleset, "" if there are none.

        Tables that drop routed traffic may be an earlier daemon's: they are recorded when found.
        """
        return "\n".join(self._missing(ruleset))

    def _missing(self, ruleset: Mapping[str, Any]) -> Iterator[str]:
        tables = [item["table"] for item in ruleset.get("nftables", ()) if "table" in item]
        present = {(table["family"], table["name"]) for table in tables}
        if self.should_exist and ("inet", self._table) not in present:
            yield self.text(self._networks.values(), [*self._publications], self._tunnel_ports)
        if self.isolates_ports and ("bridge", isolation_table(self._table)) not in present:
            yield isolation_text(self._table)
        blocked = parse_router_tables(ruleset, self._table)
        for version in self._routers.keys() - blocked.keys():
            yield block_routing_text(self._table, version, self._routers[version])
        self._routers |= blocked
