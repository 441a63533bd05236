"""Weighted load balancing with slots: numbered nftables map entries that each hold one target.

A target has as many slots as its weight, and each new connection picks a random slot. Slots are
renumbered only to fill a gap, so the cost of a change does not depend on the number of targets.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from engine.core.networks.nft_batch import NftBatch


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
