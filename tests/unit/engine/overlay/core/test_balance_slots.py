"""Load balancer slots: no gaps, counts equal to the weights, and minimal changes."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from engine.overlay.core.balance import Slots

WEIGHTS = st.dictionaries(st.sampled_from("abcdef"), st.integers(0, 4))


@given(st.lists(WEIGHTS, max_size=8))
def test_slots_match_weights_and_changes_report_every_move(
    steps: list[dict[str, int]],
) -> None:
    slots = Slots()
    mirror: dict[int, str] = {}

    for desired in steps:
        change = slots.set_targets(desired)
        assert change.size_before == len(mirror)
        for number in change.cleared:
            del mirror[number]
        mirror.update(change.written)
        assert tuple(mirror[number] for number in range(len(mirror))) == slots.targets
        assert Counter(slots.targets) == Counter({k: v for k, v in desired.items() if v})


@given(st.lists(WEIGHTS, max_size=8))
def test_partial_update_keeps_other_targets(steps: list[dict[str, int]]) -> None:
    slots = Slots()
    mirror: dict[int, str] = {}
    weights: dict[str, int] = {}

    for step in steps:
        change = slots.update(step)
        weights.update(step)
        for number in change.cleared:
            del mirror[number]
        mirror.update(change.written)
        assert tuple(mirror[number] for number in range(len(mirror))) == slots.targets
        assert Counter(slots.targets) == Counter({k: v for k, v in weights.items() if v})


def test_new_target_writes_one_slot_regardless_of_service_size() -> None:
    slots = Slots()
    many = {f"10.0.0.{number}": 1 for number in range(1, 201)}
    slots.set_targets(many)

    change = slots.set_targets({**many, "10.0.1.1": 1})

    assert (dict(change.written), change.cleared) == ({200: "10.0.1.1"}, ())


def test_removed_target_is_replaced_by_the_last_slot() -> None:
    """One slot is written and one cleared."""
    slots = Slots()
    slots.set_targets({"a": 1, "b": 1, "c": 1, "d": 1})

    change = slots.set_targets({"a": 1, "c": 1, "d": 1})

    assert (dict(change.written), change.cleared) == ({1: "d"}, (3,))


def test_replacement_target_takes_the_freed_slot() -> None:
    """Every step of a rolling update does this."""
    slots = Slots()
    slots.set_targets({"a": 1, "b": 1})

    change = slots.set_targets({"a": 1, "c": 1})

    assert (dict(change.written), change.cleared) == ({1: "c"}, ())
