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
from dataclasses import dataclass, field

from engine.networks.core.nft_batch import INET, NftBatch
from skep.api.addresses import get_ip_version

TABLE = "skep-vip"

_FAMILY = {4: ("ip", "ipv4_addr"), 6: ("ip6", "ipv6_addr")}
_PER_FAMILY_TEMPLATE = """
set virtual{n} {{ type {kind}; }}
map services{n} {{ type {kind} : verdict; }}
map slots{n} {{ typeof {proto} daddr . numgen random mod 2 : {proto} daddr; }}
"""
_SETS = {"virtual": "set", "services": "map", "slots": "map"}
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
        """Return the script that creates the table, or replaces all of its rules and elements.

        It keeps the chains. The kernel does not swap their hooks in one step, so a connection could
        miss both tables' translation, and be refused.
        """
        self._slots, self._chain_sizes = {}, set()
        declarations = "".join(
            _PER_FAMILY_TEMPLATE.format(n=version, proto=proto, kind=kind)
            for version, (proto, kind) in _FAMILY.items()
        )
        table = f"{INET} {TABLE}"
        commands = [
            f"table {table} {{{declarations}}}",
            f"flush table {table}",
            *(f"flush {kind} {table} {name}{n}" for n in _FAMILY for name, kind in _SETS.items()),
            f"table {table} {{{declarations}{_CHAINS}}}",
            self.update(services),
        ]
        return "\n".join(filter(None, commands))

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


# Weighted load balancing with slots: numbered nftables map entries that each hold one target.
#
# A target has as many slots as its weight, and each new connection picks a random slot. Slots are
# renumbered only to fill a gap, so the cost of a change does not depend on the number of targets.


@dataclass(frozen=True, slots=True)
class SlotChange:
    """Slots to write and slots to clear, with the number of slots before and after."""

    size_before: int
    size: int
    written: Mapping[int, str] = field(default_factory=dict)
    cleared: tuple[int, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.written or self.cleared)


def write_slots(
    batch: NftBatch, key: str, version: int, change: SlotChange, *, verdict_map: str
) -> None:
    """Add the nftables commands for a slot change to a batch.

    `key` is the VIP or published port in the table's maps. `verdict_map` maps the key to the chain
    for its slot count, and the map slots4 or slots6 holds the target of each slot.
    """
    if change.size != change.size_before:
        if change.size_before:
            batch.delete(verdict_map, key)
        if change.size:
            batch.add(verdict_map, f"{key} : goto {chain_name(version, change.size)}")
    rewritten = (number for number in change.written if number < change.size_before)
    for number in (*change.cleared, *rewritten):
        batch.delete(f"slots{version}", f"{key} . {number}")
    for number, target in change.written.items():
        batch.add(f"slots{version}", f"{key} . {number} : {target}")


def chain_name(version: int, size: int) -> str:
    """Return the name of the chain that picks one of `size` slots at random."""
    return f"of{size}v{version}"


class Slots:
    """The slots of one VIP or published port, numbered from 0 without gaps."""

    def __init__(self) -> None:
        self._targets: list[str] = []
        self._numbers: dict[str, set[int]] = {}

    @property
    def targets(self) -> tuple[str, ...]:
        """The target in each slot, by number."""
        return tuple(self._targets)

    def set_targets(self, desired: Mapping[str, int]) -> SlotChange:
        """Set all targets and their weights; return the changed slots."""
        changed = dict.fromkeys(self._numbers.keys() - desired.keys(), 0)
        for target, weight in desired.items():
            if len(self._numbers.get(target, ())) != weight:
                changed[target] = weight
        return self.update(changed)

    def update(self, weights: Mapping[str, int]) -> SlotChange:
        """Set the weights of some targets, 0 to remove one; return the changed slots.

        The cost does not depend on the number of other targets.
        """
        size_before = len(self._targets)
        old_targets: dict[int, str] = {}
        free_slots = self._free_excess_slots(weights, old_targets)
        for target, weight in weights.items():
            for _ in range(weight - len(self._numbers.get(target, ()))):
                self._put(free_slots.pop(0) if free_slots else len(self._targets), target)
        # Fill each remaining gap with the last slot, to keep the numbers contiguous.
        for number in reversed(free_slots):
            last = self._targets.pop()
            if number < len(self._targets):
                self._numbers[last].remove(len(self._targets))
                old_targets.setdefault(len(self._targets), last)
                self._put(number, last)
        size = len(self._targets)
        touched = sorted({*old_targets, *range(size_before, size)})
        return SlotChange(
            size_before=size_before,
            size=size,
            written={
                number: self._targets[number]
                for number in touched
                if number < size and old_targets.get(number) != self._targets[number]
            },
            cleared=tuple(range(size, size_before)),
        )

    def _free_excess_slots(
        self, weights: Mapping[str, int], old_targets: dict[int, str]
    ) -> list[int]:
        """Free and return the slots that exceed each target's new weight.

        The former target of each freed slot is recorded in `old_targets`.
        """
        free_slots = []
        for target, weight in weights.items():
            numbers = self._numbers.get(target, set())
            excess = len(numbers) - max(weight, 0)
            for number in sorted(numbers)[: max(excess, 0)]:
                numbers.remove(number)
                old_targets[number] = target
                free_slots.append(number)
            if not numbers:
                self._numbers.pop(target, None)
        return sorted(free_slots)

    def _put(self, number: int, target: str) -> None:
        if number == len(self._targets):
            self._targets.append(target)
        else:
            self._targets[number] = target
        self._numbers.setdefault(target, set()).add(number)
