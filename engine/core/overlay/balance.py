"""The nftables table in a client's sandbox that load-balances services' virtual IPs (VIPs).

Each target has as many slots (map entries) as its weight, and a connection picks a random slot.
The table contains, for each IP version (shown for IPv4):
    services4    VIP -> goto of<n>v4, where n is the service's number of slots
    of<n>v4      DNAT to the target in slots4 at (VIP, random number below n)
    slots4       (VIP, slot number) -> target address
    virtual4     all VIPs; packets that were not translated to a target are rejected immediately

A service consists only of map elements, so adding or removing a target is one small transaction,
regardless of the number of services and targets. All IP protocols are balanced. Conntrack keeps an
established connection on its target, even after the target stops receiving new connections.
Mid-connection TCP packets without a conntrack entry are rejected, because their target was removed
and no other target knows the connection.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from engine.core.networks.nft_batch import NftBatch, replace_table_script
from engine.core.overlay.slots import SlotChange, Slots, chain_name, write_slots
from skep.api.addresses import get_ip_version

TABLE = "skep-vip"

_FAMILY = {4: ("ip", "ipv4_addr"), 6: ("ip6", "ipv6_addr")}
_PER_FAMILY_TEMPLATE = """
set virtual{n} {{ type {kind}; }}
map services{n} {{ type {kind} : verdict; }}
map slots{n} {{ typeof {proto} daddr . numgen random mod 2 : {proto} daddr; }}
"""
_CHAINS = """
chain output {
    type nat hook output priority -110; policy accept;
    tcp flags & (fin | syn | rst | ack) != syn return
    ip daddr vmap @services4
    ip6 daddr vmap @services6
}
chain refuse {
    type filter hook output priority 0; policy accept;
    meta l4proto tcp ip daddr @virtual4 reject with tcp reset
    meta l4proto tcp ip6 daddr @virtual6 reject with tcp reset
    ip daddr @virtual4 reject
    ip6 daddr @virtual6 reject
}
"""

Services = Mapping[str, Mapping[str, int]]
"""Targets and their weights, by virtual address."""
_NO_WEIGHTS: Services = {}


class BalancerTable:
    """The table of one sandbox. Methods return an nft script, or "" if nothing changes.

    Each change is recorded as applied. If its script fails, call `rebuild`.
    """

    def __init__(self) -> None:
        self._slots: dict[str, Slots] = {}
        self._chain_sizes: set[tuple[int, int]] = set()

    def rebuild(self, services: Services) -> str:
        """Return the script that replaces the whole table."""
        self._slots, self._chain_sizes = {}, set()
        declarations = "".join(
            _PER_FAMILY_TEMPLATE.format(n=version, proto=proto, kind=kind)
            for version, (proto, kind) in _FAMILY.items()
        )
        return replace_table_script(TABLE, declarations + _CHAINS, self.update(services))

    def update(
        self, services: Services, removed: Iterable[str] = (), weights: Services = _NO_WEIGHTS
    ) -> str:
        """Return the script that sets the targets of `services` and deletes the `removed` VIPs.

        `weights` updates individual targets of existing services; weight 0 removes a target.
        """
        batch = NftBatch(TABLE)
        for address in removed:
            slots = self._slots.pop(address, None)
            if slots is not None:
                self._apply(batch, address, slots.set_targets({}))
                batch.delete(f"virtual{get_ip_version(address)}", address)
        for address, targets in services.items():
            if address not in self._slots:
                self._slots[address] = Slots()
                batch.add(f"virtual{get_ip_version(address)}", address)
            self._apply(batch, address, self._slots[address].set_targets(targets))
        for address, updates in weights.items():
            if address in self._slots:
                self._apply(batch, address, self._slots[address].update(updates))
        return batch.script()

    def _apply(self, batch: NftBatch, address: str, change: SlotChange) -> None:
        version = get_ip_version(address)
        self._ensure_chain(batch, version, change.size)
        write_slots(batch, address, version, change, verdict_map=f"services{version}")

    def _ensure_chain(self, batch: NftBatch, version: int, size: int) -> None:
        """Add the chain for services with this many slots, if it is missing.

        Chains are never deleted. There is only one for each slot count that has ever been used.
        """
        if not size or (version, size) in self._chain_sizes:
            return
        self._chain_sizes.add((version, size))
        proto, chain = _FAMILY[version][0], chain_name(version, size)
        lookup = f"{proto} daddr . numgen random mod {size} map @slots{version}"
        batch.add_chain(chain, f"dnat {proto} to {lookup}")
