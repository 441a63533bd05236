"""Map IDs between a user namespace and the host."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as some

from engine.core.id_maps import (
    OVERFLOW_ID,
    IdMap,
    IdMaps,
    UnmappedId,
)

MAP = IdMap.from_subordinate_ranges([(100_000, 1000), (300_000, 500)])
MAPS = IdMaps(MAP, IdMap.from_subordinate_ranges([(700_000, 10)]))


def test_subordinate_ranges_are_contiguous_in_the_container() -> None:
    assert MAP.ranges == ((0, 100_000, 1000), (1000, 300_000, 500))
    assert MAP.to_proc_format() == "0 100000 1000\n1000 300000 500\n"
    assert MAP.count == 1500


@given(some.integers(0, 1499))
def test_container_ids_round_trip_through_the_host(number: int) -> None:
    assert number == MAP.to_container(MAP.to_host(number))


def test_unmapped_container_id_is_refused() -> None:
    with pytest.raises(UnmappedId, match="Container ID 1500 cannot be mapped to a host ID"):
        MAP.to_host(1500)


def test_unmapped_host_id_becomes_the_overflow_id() -> None:
    assert MAPS.to_container(5, 700_000) == (OVERFLOW_ID, 0)
    assert MAPS.with_keep_unmapped().to_container(5, 700_000) == (5, 0)


@pytest.mark.parametrize("maps", [MAPS, MAPS.with_keep_unmapped()])
def test_maps_round_trip_through_text(maps: IdMaps) -> None:
    assert maps == IdMaps.from_text(maps.to_text())
    assert None is IdMaps.from_text("")


def test_root_is_the_first_of_each_map() -> None:
    assert MAPS.root == (100_000, 700_000)
