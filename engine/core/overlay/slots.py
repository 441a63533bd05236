"""Numbered slots for the targets of an address: each new connection takes a random slot.

A target has as many slots as its weight. Slots move only to close a gap, so the cost of a change
does not depend on the number of targets.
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


def write_slots(batch: NftBatch, key: str, n: int, change: SlotChange, *, sizes: str) -> None:
    """Add a change of slots for IP version `n` to a batch.

    `key` identifies the address in the table's maps. The map `sizes` leads to the chain for the
    number of slots, the map slots4 or slots6 to each slot's target.
    """
    if change.size != change.size_before:
        if change.size_before:
            batch.delete(sizes, key)
        if change.size:
            batch.add(sizes, f"{key} : goto {chain_of(n, change.size)}")
    rewritten = (number for number in change.written if number < change.size_before)
    for number in (*change.cleared, *rewritten):
        batch.delete(f"slots{n}", f"{key} . {number}")
    for number, target in change.written.items():
        batch.add(f"slots{n}", f"{key} . {number} : {target}")


def chain_of(n: int, size: int) -> str:
    """Return the name of the chain that chooses among `size` slots, for IP version `n`."""
    return f"of{size}v{n}"


class Slots:
    """The slots of one address, numbered from 0 without gaps."""

    def __init__(self) -> None:
        self._targets: list[str] = []
        self._numbers: dict[str, set[int]] = {}

    @property
    def targets(self) -> tuple[str, ...]:
        """The target in each slot, by number."""
        return tuple(self._targets)

    def change(self, desired: Mapping[str, int]) -> SlotChange:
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
        previous: dict[int, str] = {}
        free = self._free_surplus(weights, previous)
        for target, weight in weights.items():
            for _ in range(weight - len(self._numbers.get(target, ()))):
                self._put(free.pop(0) if free else len(self._targets), target)
        for number in reversed(free):
            last = self._targets.pop()
            if number < len(self._targets):
                self._numbers[last].remove(len(self._targets))
                previous.setdefault(len(self._targets), last)
                self._put(number, last)
        size = len(self._targets)
        touched = sorted({*previous, *range(size_before, size)})
        return SlotChange(
            size_before=size_before,
            size=size,
            written={
                number: self._targets[number]
                for number in touched
                if number < size and previous.get(number) != self._targets[number]
            },
            cleared=tuple(range(size, size_before)),
        )

    def _free_surplus(self, weights: Mapping[str, int], previous: dict[int, str]) -> list[int]:
        """Take surplus slots from targets; record each slot's former target in `previous`."""
        free = []
        for target, weight in weights.items():
            numbers = self._numbers.get(target, set())
            surplus = len(numbers) - max(weight, 0)
            for number in sorted(numbers)[: max(surplus, 0)]:
                numbers.remove(number)
                previous[number] = target
                free.append(number)
            if not numbers:
                self._numbers.pop(target, None)
        return sorted(free)

    def _put(self, number: int, target: str) -> None:
        if number == len(self._targets):
            self._targets.append(target)
        else:
            self._targets[number] = target
        self._numbers.setdefault(target, set()).add(number)
