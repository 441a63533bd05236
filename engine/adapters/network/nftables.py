"""The firewall implementation, which calls libnftables in-process through ctypes."""

from __future__ import annotations

import asyncio
import ctypes
import json
from collections.abc import Callable, Collection, Sequence, Set
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, TypeVarTuple

import structlog

from api.errors import Conflict, Internal
from engine.adapters.network.ruleset_watch import RulesetWatch
from engine.adapters.network.table_content import ExpectedRuleset
from engine.core.networks.firewall import (
    FAMILIES,
    MasqueradedClients,
    NetworkRules,
    PortMapping,
    add_network_script,
    is_handled_by_nftables,
    masqueraded_clients_script,
    publish_script,
    remove_network_script,
    tunnel_ports_script,
    unpublish_script,
)
from engine.core.networks.foreign_firewall import (
    add_accept_rules_script,
    is_foreign_table,
    remove_accept_rules_script,
)
from engine.core.networks.nft_batch import delete_table_script
from engine.core.networks.port_isolation import isolation_removal_script, isolation_script
from engine.core.networks.routing_filter import allow_routing_script, block_routing_script
from process.malloc import schedule_malloc_trim
from process.tasks import run_to_completion

log = structlog.get_logger(__name__)

Arguments = TypeVarTuple("Arguments")

_OUTPUT_JSON = 1 << 4
ENOENT_TEXT = "No such file or directory"


class FirewallFailed(Internal):
    """The kernel or libnftables refused a change, which had no effect."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"failed to change the firewall (nftables): {reason}")


class ForeignTable(Conflict):
    """Another program owns an nftables table with the configured name."""

    def __init__(self, table: str) -> None:
        super().__init__(
            f"firewall-table: the nftables table inet {table} is another program's: "
            "choose a name that is free"
        )


class Nftables:
    """Implements `Firewall` with one `inet` table, plus accept rules in foreign chains.

    One thread makes all changes: libnftables' context is not thread-safe, and order matters. When
    other programs change the ruleset, the thread rechecks their chains and restores flushed tables.
    """

    def __init__(self, table: str, families: Collection[int] = FAMILIES) -> None:
        """Create the firewall. IP versions that are not in `families` are not filtered."""
        self._table = table
        self._families = families
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="nftables")
        self._context: NftContext | None = None
        self._expected = ExpectedRuleset(table, families)
        self._watch: RulesetWatch | None = None

    async def rebuild(
        self,
        networks: Sequence[NetworkRules],
        mappings: Sequence[PortMapping],
        tunnel_ports: Collection[int],
    ) -> None:
        """Replace the whole table with exactly this content.

        Errors:  Internal; ForeignTable, which is left unchanged.
        """
        await self._run(self._check_not_foreign)
        await self._commit(
            self._expected.rebuild_script(networks, mappings, tunnel_ports),
            lambda: self._expected.replace(networks, mappings, tunnel_ports),
        )
        if self._watch is None:
            try:
                self._watch = RulesetWatch(self._table, self._schedule_reconcile)
            except OSError as error:
                log.warning("firewall.not_watched", error=error.strerror)
        if {*self._families} != FAMILIES:
            for rules in networks:  # an earlier daemon may have added rules for all families
                await self._run(self._remove_accept_rules, rules.bridge)
        await self._run(self._reconcile)

    async def clear(self, networks: Sequence[NetworkRules]) -> None:
        """Remove our filter and router tables, and the accept rules for these networks.

        Errors:  Internal; ForeignTable, which is left unchanged.
        """
        await self._run(self._check_not_foreign)
        await self.remove_table()
        await self.allow_routing()
        for rules in networks:
            await self._run(self._remove_accept_rules, rules.bridge)

    async def add_network(self, rules: NetworkRules) -> None:
        """Add the rules of a network. Errors: Internal."""
        script = add_network_script(self._table, rules)
        await self._commit(script, lambda: self._expected.add_network(rules))
        await self._run(self._reconcile)

    async def remove_network(self, rules: NetworkRules) -> None:
        """Remove the rules of a network, if they exist. Errors: Internal."""
        await self._run(self._expected.remove_network, rules)
        await self._run(self._apply_removal, remove_network_script(self._table, rules))
        await self._run(self._remove_accept_rules, rules.bridge)

    @property
    def isolates_ports(self) -> bool:
        """Whether the firewall blocks traffic between the bridge ports in `ISOLATED_GROUP`."""
        return self._expected.isolates_ports

    async def isolate_ports(self) -> None:
        """Block traffic between the bridge ports in `ISOLATED_GROUP`, if the kernel supports it."""
        await self._run(self._isolate_ports)

    async def remove_port_isolation(self) -> None:
        """Undo `isolate_ports`. Idempotent."""
        await self._run(self._remove_port_isolation)

    async def masquerade_clients(self, clients: Set[MasqueradedClients]) -> None:
        """Replace the set of masqueraded clients. Errors: Internal.

        If the table does not exist yet, the change takes effect with the first `rebuild`.
        """
        await self._run(self._masquerade_clients, frozenset(clients))

    async def block_tunnel_ports(self, ports: Collection[int]) -> None:
        """Set the VXLAN ports that containers must not send to. Errors: Internal."""
        script = tunnel_ports_script(self._table, ports)
        await self._commit(script, lambda: self._expected.block_tunnel_ports(ports))

    async def publish(self, mappings: Sequence[PortMapping]) -> None:
        """Publish the ports atomically. Errors: Internal."""
        script = publish_script(self._table, mappings)
        if script:
            nat_mappings = filter(is_handled_by_nftables, mappings)
            await self._commit(script, lambda: self._expected.publish(nat_mappings))

    async def unpublish(self, mappings: Sequence[PortMapping]) -> None:
        """Remove port mappings, if they exist. Errors: Internal."""
        nat_mappings = [mapping for mapping in mappings if is_handled_by_nftables(mapping)]
        if nat_mappings:
            await self._run(self._unpublish, nat_mappings)

    async def remove_table(self) -> None:
        """Remove the whole table, if it exists. Errors: Internal."""
        await self._commit(delete_table_script(self._table), self._record_table_removed)
        await self._run(self._remove_port_isolation)

    async def block_routing(self, version: int, interfaces: Collection[str]) -> None:
        """Drop traffic between the host's own networks. Errors: Internal."""
        await self._commit(block_routing_script(self._table, version, interfaces), self._reconcile)

    async def allow_routing(self) -> None:
        """Undo `block_routing`. Idempotent. Errors: Internal."""
        await self._commit(allow_routing_script(self._table), self._expected.allow_routing)

    def close(self) -> None:
        """Finish pending changes and stop the threads."""
        if self._watch is not None:
            self._watch.close()
            self._watch = None
        self._executor.shutdown(wait=True)

    async def _commit(self, script: str, on_applied: Callable[[], None]) -> None:
        """Apply a transaction, then call `on_applied` in the same thread."""

        def apply_and_record() -> None:
            self._apply(script)
            on_applied()

        await self._run(apply_and_record)

    async def _run(self, work: Callable[[*Arguments], None], *arguments: *Arguments) -> None:
        loop = asyncio.get_running_loop()
        await run_to_completion(loop.run_in_executor(self._executor, work, *arguments))
        schedule_malloc_trim()  # libnftables has freed megabytes

    def _schedule_reconcile(self) -> None:
        with suppress(RuntimeError):  # the executor has shut down
            self._executor.submit(self._reconcile)

    def _isolate_ports(self) -> None:
        if self._expected.isolates_ports:
            return
        try:
            self._apply(isolation_script(self._table))
        except FirewallFailed as error:
            log.warning(
                "firewall.no_bridge_family",
                reason="on networks with enable_icc=false, containers may not reach the published "
                "ports of one another",
                error=error.message,
            )
        else:
            self._expected.isolates_ports = True

    def _remove_port_isolation(self) -> None:
        self._expected.isolates_ports = False
        with suppress(FirewallFailed):  # a kernel without the bridge family has no such table
            self._apply(isolation_removal_script(self._table))

    def _masquerade_clients(self, clients: frozenset[MasqueradedClients]) -> None:
        script = masqueraded_clients_script(self._table, self._expected.clients, clients)
        if script and self._expected.should_exist:
            # After a flush by another program, the table is restored with the new clients.
            self._apply_removal(script)
        self._expected.clients = clients

    def _record_table_removed(self) -> None:
        self._expected.should_exist = False

    def _apply(self, script: str) -> None:
        self._get_context().run(script)

    def _unpublish(self, mappings: Sequence[PortMapping]) -> None:
        self._expected.unpublish(mappings)
        try:
            self._apply(unpublish_script(self._table, mappings))
        except FirewallFailed as error:
            if ENOENT_TEXT not in error.message:
                raise
            for mapping in mappings:
                self._apply_removal(unpublish_script(self._table, [mapping]))

    def _apply_removal(self, script: str) -> None:
        """Apply a removal; ignore missing elements, and a missing table."""
        try:
            self._apply(script)
        except FirewallFailed as error:
            if ENOENT_TEXT not in error.message:
                raise

    def _check_not_foreign(self) -> None:
        if is_foreign_table(self._read_ruleset(), self._table):
            raise ForeignTable(self._table)

    def _reconcile(self) -> None:
        """Restore our missing tables, and add accept rules for our bridges to foreign chains.

        Errors are logged.
        """
        bridges = sorted(self._expected.bridges)
        try:
            ruleset = self._read_ruleset()
            if script := self._expected.restore_script(ruleset):
                self._apply(script)
                log.warning("firewall.restored", reason="another program flushed the ruleset")
            if script := add_accept_rules_script(ruleset, bridges, self._families):
                self._apply(script)
                log.info("firewall.foreign_chains_opened", bridges=bridges)
        except FirewallFailed as error:
            log.warning("firewall.foreign_drop_remains", bridges=bridges, error=error.message)

    def _remove_accept_rules(self, bridge: str) -> None:
        script = remove_accept_rules_script(self._read_ruleset(), bridge)
        if script:
            self._apply(script)

    def _read_ruleset(self) -> dict[str, Any]:
        ruleset: dict[str, Any] = json.loads(self._get_context().run("list ruleset", as_json=True))
        return ruleset

    def _get_context(self) -> NftContext:
        if self._context is None:
            self._context = NftContext()
        return self._context


def run_in_current_namespace(script: str) -> None:
    """Run one transaction in the network namespace of the calling thread. Errors: Internal."""
    context = NftContext()
    try:
        context.run(script)
    finally:
        context.close()


class NftContext:
    """A libnftables context. Source: libnftables(3)."""

    def __init__(self) -> None:
        try:
            library = ctypes.CDLL("libnftables.so.1")
        except OSError as error:
            reason = "libnftables.so.1 is missing (Debian's package libnftables1)"
            raise FirewallFailed(reason) from error
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_new.argtypes = [ctypes.c_uint32]
        for name in ("nft_ctx_buffer_output", "nft_ctx_buffer_error", "nft_ctx_free"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
        for name in ("nft_ctx_get_output_buffer", "nft_ctx_get_error_buffer"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
            getattr(library, name).restype = ctypes.c_char_p
        library.nft_run_cmd_from_buffer.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
        library.nft_ctx_output_set_flags.argtypes = [ctypes.c_void_p, ctypes.c_uint]
        self._library = library
        self._context = library.nft_ctx_new(0)
        library.nft_ctx_buffer_output(self._context)
        library.nft_ctx_buffer_error(self._context)

    def close(self) -> None:
        """Free the context and its socket."""
        self._library.nft_ctx_free(self._context)

    def run(self, script: str, *, as_json: bool = False) -> str:
        """Run one transaction and return its output. Errors: FirewallFailed."""
        library, context = self._library, self._context
        library.nft_ctx_output_set_flags(context, _OUTPUT_JSON if as_json else 0)
        status = library.nft_run_cmd_from_buffer(context, script.encode())
        output = (library.nft_ctx_get_output_buffer(context) or b"").decode(errors="replace")
        errors = (library.nft_ctx_get_error_buffer(context) or b"").decode(errors="replace")
        # The context caches each table of the namespace in 0.5 MB, although the transaction has
        # outdated that cache. An empty script frees it.
        library.nft_run_cmd_from_buffer(context, b"")
        if status:
            # Report only the first error: its message and the offending line.
            first_error_lines = " ".join(errors.split("Error: ")[1:2]).split("\n")[0:2]
            raise FirewallFailed(
                ": ".join(first_error_lines) or errors.strip() or "no reason given"
            )
        return str(output)
