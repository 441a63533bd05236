"""The limits of `ElectionTick` and `HeartbeatTick`."""

from __future__ import annotations

import pytest

from skep.api.raft_timing import clamp_ticks, list_tick_violations


@pytest.mark.parametrize(
    ("stored", "applied", "violated"),
    [
        ((0, 0), (10, 1), []),
        ((10, 2), (10, 2), []),
        ((1000, 10), (1000, 10), []),
        ((3, 1), (10, 1), ["ElectionTick"]),
        ((10, 9), (10, 2), ["HeartbeatTick"]),
        ((10**12, 10**6), (1000, 10), ["ElectionTick", "HeartbeatTick"]),
    ],
)
def test_nearest_limit_applies(
    stored: tuple[int, int], applied: tuple[int, int], violated: list[str]
) -> None:
    assert clamp_ticks(*stored) == applied
    assert [name for name, _, _ in list_tick_violations(*stored)] == violated
