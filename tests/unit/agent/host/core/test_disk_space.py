"""When a disk counts as low or full, and what fills it."""

from __future__ import annotations

import pytest

from agent.host.core.disk_space import Consumer, DiskSpace, SpaceLevel, classify_space, find_largest

MIB, GIB = 1 << 20, 1 << 30
FINE, LOW, FULL = SpaceLevel


@pytest.mark.parametrize(
    ("total", "free", "previous", "expected"),
    [
        (4000 * GIB, 20 * GIB, FINE, FINE),
        (4000 * GIB, GIB, FINE, LOW),
        (4000 * GIB, 31 * MIB, FINE, FULL),
        (100 * MIB, 50 * MIB, FINE, FINE),
        (100 * MIB, 9 * MIB, FINE, LOW),
        (100 * MIB, 0, FINE, FULL),
        (100 * MIB, 12 * MIB, FINE, FINE),
        (100 * MIB, 12 * MIB, LOW, LOW),
        (100 * MIB, 16 * MIB, FULL, FINE),
        (100 * GIB, 40 * MIB, FULL, FULL),
        (100 * GIB, 40 * MIB, LOW, LOW),
        (0, 0, FINE, FINE),
    ],
)
def test_level(total: int, free: int, previous: SpaceLevel, expected: SpaceLevel) -> None:
    assert classify_space(DiskSpace(total, free), previous) == (expected, False)


def test_disk_without_inodes_is_full() -> None:
    assert classify_space(DiskSpace(100 * GIB, 50 * GIB, 1_000_000, 0), FINE) == (FULL, True)


@pytest.mark.parametrize(
    ("used", "is_complete", "expected"),
    [(100, False, Consumer.LOGS), (200, True, Consumer.OTHER), (200, False, None)],
)
def test_largest_consumer(used: int, is_complete: bool, expected: Consumer | None) -> None:
    amounts = {Consumer.LOGS: 60, Consumer.IMAGES: 10}

    assert find_largest(amounts, used, is_complete=is_complete) == expected
