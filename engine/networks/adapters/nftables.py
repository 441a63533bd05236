"""The host firewall, built on nftables: network isolation, masquerading and published ports."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Sequence, Set
from contextlib import suppress
from typing import Any

import structlog

from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.nft_context import ENOENT_TEXT, FirewallFailed
from engine.networks.core.firewall import (
    FAMILIES,
    MasqueradedClients,
    NetworkRules,
    PortMapping,
    add_network_script,
    is_handled_by_nftables,
    masqueraded_clients_script,
    publish_script,
    remove_network_script,
    table_script,
    tunnel_ports_script,
    unpublish_script,
)
from engine.networks.core.foreign_firewall import (
    add_accept_rules_script,
    is_foreign_table,
    remove_accept_rules_script,
)
from engine.networks.core.nft_batch import delete_table_script
from engine.networks.core.port_isolation import isolation_removal_script, isolation_script
from engine.networks.core.routing_filter import (
    allow_relay_script,
    allow_routing_script,
    block_routing_script,
)
from engine.networks.ports.network import RepairResult
from skep.api.errors import Conflict

log = structlog.get_logger(__name__)


class ForeignTable(Conflict):
    """Another program owns an nftables table with the configured name."""

    def __init__(self, table: str) -> None:
        super().__init__(
            f"firewall-table: the nftables table inet {table} is another program's: "
            "choose a name that is free"
        )


class Nftables:
    """Implements `Firewall` with one `inet` table, plus accept rules in other programs' chains.

    Tables and chains that belong to other programs are called foreign. This object's state is
    modified only on the `HostRuleset` worker thread, in transaction order.
    """

    def __init__(
        self, table: str, families: Collection[int] = FAMILIES, ruleset: HostRuleset | None = None
    ) -> None:
        """Create the firewall. IP versions that are not in `families` are not filtered."""
        self._table = table
        self._families = families
        self._ruleset = ruleset or HostRuleset()
        self._has_table = False
        self._isolates_ports = False
        self._bridges: set[str] = set()
        self._open_interfaces: dict[str, bool] = {}  # whether each also forwards
        self._clients: frozenset[MasqueradedClients] = frozenset()

    async def rebuild(
        self,
        networks: Sequence[NetworkRules],
        mappings: Sequence[PortMapping],
        tunnel_ports: Collection[int],
    ) -> None:
        """Replace the whole table with the rules for the given networks and ports.

        Errors:  Internal; ForeignTable, in which case the table is left unchanged.
        """
        await self._ruleset.call(self._check_table_owner)
        script = table_script(self._table, networks, mappings, tunnel_ports, self._families)
        await self._ruleset.call(self._replace_table, script, {rules.bridge for rules in networks})
        if {*self._families} != FAMILIES:
            for rules in networks:  # an earlier daemon may have added rules for all families
                await self._ruleset.call(self._remove_accept_rules, rules.bridge)
        await self._try_add_accept_rules()

    async def clear(self, networks: Sequence[NetworkRules]) -> None:
        """Remove our filter tables, the `block_routing` rules and these networks' accept rules.

        Errors:  Internal; ForeignTable, in which case the table is left unchanged.
        """
        await self._ruleset.call(self._check_table_owner)
        await self.remove_table()
        await self.allow_routing()
        for rules in networks:
            await self._ruleset.call(self._remove_accept_rules, rules.bridge)

    async def add_network(self, rules: NetworkRules) -> None:
        """Add the rules of a network. Errors: Internal."""
        script = add_network_script(self._table, rules)
        await self._commit(script, lambda: self._bridges.add(rules.bridge))
        await self._try_add_accept_rules()

    async def remove_network(self, rules: NetworkRules) -> None:
        """Remove the rules of a network, if they exist. Errors: Internal."""
        await self._ruleset.call(self._remove_network, rules)

    @property
    def isolates_ports(self) -> bool:
        """Whether the firewall blocks traffic between the bridge ports in `ISOLATED_GROUP`."""
        return self._isolates_ports

    async def isolate_ports(self) -> None:
        """Block traffic between the bridge ports in `ISOLATED_GROUP`, if the kernel supports it."""
        await self._ruleset.call(self._isolate_ports)

    async def remove_port_isolation(self) -> None:
        """Undo `isolate_ports`. Idempotent."""
        await self._ruleset.call(self._remove_port_isolation)

    async def masquerade_clients(self, clients: Set[MasqueradedClients]) -> None:
        """Replace the set of clients whose source addresses are masqueraded. Errors: Internal.

        If the table does not exist yet, the change takes effect with the first `rebuild`.
        """
        await self._ruleset.call(self._masquerade_clients, frozenset(clients))

    async def block_tunnel_ports(self, ports: Collection[int]) -> None:
        """Set the VXLAN ports that containers must not send to. Errors: Internal."""
        await self._ruleset.run(tunnel_ports_script(self._table, ports))

    async def publish(self, mappings: Sequence[PortMapping]) -> None:
        """Publish the ports atomically. Errors: Internal."""
        if script := publish_script(self._table, mappings):
            await self._ruleset.run(script)

    async def unpublish(self, mappings: Sequence[PortMapping]) -> None:
        """Remove port mappings, if they exist. Errors: Internal."""
        nat_mappings = [mapping for mapping in mappings if is_handled_by_nftables(mapping)]
        if nat_mappings:
            await self._ruleset.call(self._unpublish, nat_mappings)

    async def remove_table(self) -> None:
        """Remove the whole table, if it exists. Errors: Internal."""
        await self._commit(delete_table_script(self._table), self._record_table_removed)
        await self.remove_port_isolation()

    async def block_routing(self, version: int, interfaces: Collection[str]) -> None:
        """Drop traffic between the host's own networks. Errors: Internal."""
        await self._ruleset.run(block_routing_script(self._table, version, interfaces))

    async def allow_routing(self) -> None:
        """Undo `block_routing`. Idempotent. Errors: Internal."""
        await self._ruleset.run(allow_routing_script(self._table))

    async def open_interface(self, name: str, *, is_forwarding: bool) -> None:
        """Let an interface's packets pass the default drop of foreign chains."""
        try:
            await self._ruleset.call(self._open_interface, name, is_forwarding)
        except FirewallFailed as error:
            log.warning("firewall.foreign_drop_remains", error=error.message)

    async def close_interface(self, name: str) -> None:
        """Undo `open_interface`, also that of an earlier daemon."""
        try:
            await self._ruleset.call(self._close_interface, name)
        except FirewallFailed as error:
            log.warning("firewall.not_cleaned", reason=error.message)

    async def restore_accept_rules(self) -> RepairResult:
        """Add accept rules for our bridges to the foreign chains that lack them.

        Errors:  Internal.
        """
        was_changed = await self._ruleset.call(self._add_accept_rules)
        return RepairResult(
            ["the accept rules in the host's forward chains"] if was_changed else []
        )

    def close(self) -> None:
        """Finish pending changes, and close the ruleset."""
        self._ruleset.close()

    async def _commit(self, script: str, on_applied: Callable[[], None]) -> None:
        """Apply a transaction, then call `on_applied` in the same thread."""

        def apply_and_record() -> None:
            self._ruleset.apply(script)
            on_applied()

        await self._ruleset.call(apply_and_record)

    async def _try_add_accept_rules(self) -> None:
        try:
            if await self._ruleset.call(self._add_accept_rules):
                log.info("firewall.foreign_chains_opened")
        except FirewallFailed as error:
            log.warning("firewall.foreign_drop_remains", error=error.message)

    def _replace_table(self, script: str, bridges: set[str]) -> None:
        clients = masqueraded_clients_script(self._table, frozenset(), self._clients)
        self._ruleset.apply(f"{script}\n{clients}")
        self._has_table, self._bridges = True, bridges

    def _remove_network(self, rules: NetworkRules) -> None:
        self._bridges.discard(rules.bridge)
        self._ruleset.apply(remove_network_script(self._table, rules), missing_ok=True)
        self._remove_accept_rules(rules.bridge)

    def _isolate_ports(self) -> None:
        if self._isolates_ports:
            return
        try:
            self._ruleset.apply(isolation_script(self._table))
        except FirewallFailed as error:
            log.warning(
                "firewall.no_bridge_family",
                reason="on networks with enable_icc=false, containers may not reach the published "
                "ports of one another",
                error=error.message,
            )
        else:
            self._isolates_ports = True

    def _remove_port_isolation(self) -> None:
        self._isolates_ports = False
        with suppress(FirewallFailed):  # a kernel without the bridge family has no such table
            self._ruleset.apply(isolation_removal_script(self._table))

    def _masquerade_clients(self, clients: frozenset[MasqueradedClients]) -> None:
        script = masqueraded_clients_script(self._table, self._clients, clients)
        if script and self._has_table:
            self._ruleset.apply(script, missing_ok=True)
        self._clients = clients

    def _record_table_removed(self) -> None:
        self._has_table = False

    def _unpublish(self, mappings: Sequence[PortMapping]) -> None:
        try:
            self._ruleset.apply(unpublish_script(self._table, mappings))
        except FirewallFailed as error:
            if ENOENT_TEXT not in error.message:
                raise
            for mapping in mappings:
                self._ruleset.apply(unpublish_script(self._table, [mapping]), missing_ok=True)

    def _check_table_owner(self) -> None:
        if is_foreign_table(self._read_ruleset(), self._table):
            raise ForeignTable(self._table)

    def _add_accept_rules(self) -> bool:
        """Add missing accept rules to foreign chains; return whether any were added."""
        ruleset, interfaces = self._read_ruleset(), self._open_interfaces
        forwarding = self._bridges.union(filter(interfaces.get, interfaces))
        scripts = [add_accept_rules_script(ruleset, forwarding, self._families)]
        if interfaces:
            scripts.append(add_accept_rules_script(ruleset, interfaces, self._families, "input"))
        if script := "\n".join(filter(None, scripts)):
            self._ruleset.apply_to_foreign_tables(script)
        return bool(script)

    def _open_interface(self, name: str, is_forwarding: bool) -> None:
        self._open_interfaces[name] = is_forwarding
        if not is_forwarding:
            self._remove_accept_rules(name)
        elif script := allow_relay_script(self._table, self._read_ruleset()):
            self._ruleset.apply(script)
        self._add_accept_rules()

    def _close_interface(self, name: str) -> None:
        self._open_interfaces.pop(name, None)
        for hook in ("input", "forward"):
            self._remove_accept_rules(name, hook)

    def _remove_accept_rules(self, bridge: str, hook: str = "forward") -> None:
        if script := remove_accept_rules_script(self._read_ruleset(), bridge, hook):
            self._ruleset.apply_to_foreign_tables(script)

    def _read_ruleset(self) -> dict[str, Any]:
        ruleset: dict[str, Any] = json.loads(self._ruleset.list_as_json())
        return ruleset
