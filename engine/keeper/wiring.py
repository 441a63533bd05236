"""Wire up the keeper (the network state watchdog) with its notifications and repair functions."""

from __future__ import annotations

from functools import partial

from engine.keeper.host_watch import HostWatch
from engine.keeper.keeper import Keeper, StateKind
from engine.keeper.links import (
    delete_untranslated_flows,
    list_own_links,
    restore_forwarding,
    restore_links,
    restore_parents,
)
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.ruleset_watch import RulesetListener
from engine.networks.core.nft_batch import INET
from engine.networks.core.routing_filter import FAMILIES, routing_filter_table_name
from engine.networks.core.table_journal import TableName
from engine.networks.ports.network import RepairResult
from engine.overlay.encryption import restore_encryption
from engine.overlay.env import OverlayEnv
from engine.wireguard.service import WireGuard
from skep.api.errors import SkepError
from skep.process.clock import Clock


class HostKeeper(Keeper):
    """The keeper of a node. Call `watch` before the engine sets up its networks, `run` after."""

    def __init__(
        self, env: OverlayEnv, ruleset: HostRuleset, wireguard: WireGuard, clock: Clock
    ) -> None:
        super().__init__(clock)
        self._env = env
        self._ruleset = ruleset
        self._wireguard = wireguard
        self._host_watch = HostWatch(
            self, partial(list_own_links, env.networks), lambda: wireguard.interface
        )

    async def watch(self) -> None:
        """Subscribe to the kernel's notifications. Failures are reported as node problems."""
        settings = self._env.settings.current
        self._host_watch.watch_links(self._env.links.netlink_port)
        self._env.networks.pending_repairs.on_added = partial(self.notify, StateKind.SANDBOXES)
        self._env.state.encryption.on_use = self._host_watch.watch_ipsec
        self._wireguard.on_damage = partial(self.notify, StateKind.WIREGUARD)
        listener = RulesetListener(
            partial(self.notify, StateKind.TABLES), partial(self.notify, StateKind.ACCEPT_RULES)
        )
        has_rules = bool(settings.firewall_families)
        inherited = _list_inherited_tables(settings.firewall_table) if has_rules else []
        try:
            await self._ruleset.watch(listener, inherited)
        except SkepError as error:
            if has_rules:  # without firewall rules, nftables is not required
                self.report_unwatched(StateKind.TABLES, error.message)

    def run(self) -> None:
        """Start the repair tasks, which first handle any changes seen since `watch`."""
        env = self._env
        self.start(
            {
                StateKind.TABLES: self._restore_tables,
                StateKind.ACCEPT_RULES: env.firewall.restore_accept_rules,
                StateKind.LINKS: partial(restore_links, env.networks),
                StateKind.PARENTS: partial(restore_parents, env.networks, set()),
                StateKind.FORWARDING: partial(restore_forwarding, env.networks),
                StateKind.IPSEC: partial(restore_encryption, env),
                StateKind.SANDBOXES: partial(env.networks.pending_repairs.retry, env.store),
                StateKind.WIREGUARD: self._wireguard.repair,
            }
        )

    async def close(self) -> None:
        """Stop repairing and watching."""
        self._host_watch.close()
        await super().close()

    async def _restore_tables(self) -> RepairResult:
        repairs = await self._ruleset.restore()
        if repairs.restored:
            await delete_untranslated_flows(self._env)
        return repairs


def _list_inherited_tables(firewall_table: str) -> list[TableName]:
    """Return the tables that survive a daemon restart and are not rewritten at startup.

    The routing mesh and gateway write their tables only after the managers respond. The tables are
    listed by name, because a prefix would also match the tables of other daemons on the host.
    """
    router = routing_filter_table_name(firewall_table)
    return [
        *(TableName(family, router) for family in FAMILIES.values()),
        *(TableName(INET, f"{firewall_table}-{suffix}") for suffix in ("ingress", "gateway")),
    ]
