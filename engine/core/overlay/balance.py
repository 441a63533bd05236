"""The nftables table in a client's sandbox that balances services' virtual addresses.

Shape of the table, for each family (here 4):

    services4    virtual address -> goto of<n>v4; n is the service's number of slots
    of<n>v4      dnat to the target of (virtual address, random number below n)
    slots4       (virtual address, number) -> target's address
    virtual4     all virtual addresses; packets that no target took are rejected immediately

A service consists of map elements, never of rules: adding or removing a target is one small
transaction, however many services and targets there are. Any protocol is balanced. Connection
tracking keeps an established stream on its target, even when the target receives no new ones.
Packets of a stream without a tracking entry are refused: its target is gone, and no other target
knows the stream.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from api.addresses import version_of
from engine.core.networks.nft_batch import NftBatch, replace_table_text
from engine.core.overlay.slots import SlotChange, Slots, chain_of, write_slots

TABLE = "skep-vip"

_FAMILY = {4: ("ip", "ipv4_addr"), 6: ("ip6", "ipv6_addr")}
_PARTS = """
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
_NONE: Services = {}


class BalancerTable:
    """The table of one sandbox. Methods return the transaction for a change, "" for none.

    The object assumes that the transaction succeeds; if it fails, call `rebuild`.
    """

    def __init__(self) -> None:
        self._slots: dict[str, Slots] = {}
        self._sizes: set[tuple[int, int]] = set()

    def rebuild(self, services: Services) -> str:
        """Return the transaction that replaces the whole table."""
        self._slots, self._sizes = {}, set()
        parts = "".join(
            _PARTS.format(n=n, proto=proto, kind=kind) for n, (proto, kind) in _FAMILY.items()
        )
        return replace_table_text(TABLE, parts + _CHAINS, self.change(services))

    def change(
        self, services: Services, gone: Iterable[str] = (), weights: Services = _NONE
    ) -> str:
        """Return the transaction that sets targets of services and removes the addresses in `gone`.

        `weights` updates single targets of existing services; weight 0 removes a target.
        """
        batch = NftBatch(TABLE)
        for address in gone:
            slots = self._slots.pop(address, None)
            if slots is not None:
                self._apply(batch, address, slots.change({}))
                batch.delete(f"virtual{version_of(address)}", address)
        for address, targets in services.items():
            if address not in self._slots:
                self._slots[address] = Slots()
                batch.add(f"virtual{version_of(address)}", address)
            self._apply(batch, address, self._slots[address].change(targets))
        for address, updates in weights.items():
            if address in self._slots:
                self._apply(batch, address, self._slots[address].update(updates))
        return batch.text()

    def _apply(self, batch: NftBatch, address: str, change: SlotChange) -> None:
        n = version_of(address)
        self._ensure_chain(batch, n, change.size)
        write_slots(batch, address, n, change, sizes=f"services{n}")

    def _ensure_chain(self, batch: NftBatch, n: int, size: int) -> None:
        """Add the chain for services with this many slots, if it is missing.

        Chains are never deleted: there are only as many as services have had different sizes.
        """
        if not size or (n, size) in self._sizes:
            return
        self._sizes.add((n, size))
        proto, chain = _FAMILY[n][0], chain_of(n, size)
        lookup = f"{proto} daddr . numgen random mod {size} map @slots{n}"
        batch.add_chain(chain, f"dnat {proto} to {lookup}")
