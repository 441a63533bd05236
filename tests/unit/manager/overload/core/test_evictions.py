"""The rate at which lost nodes are marked down."""

import pytest

from manager.overload.core.evictions import EvictionQueue


def _queue(count: int) -> EvictionQueue:
    queue = EvictionQueue()
    for number in range(count):
        queue.add(f"n{number}")
    return queue


@pytest.mark.parametrize(
    ("node_count", "burst", "per_ten_seconds"), [(30, 10, 5), (5000, 50, 50), (10_000, 100, 100)]
)
def test_burst_and_rate_grow_with_the_cluster(
    node_count: int, burst: int, per_ten_seconds: int
) -> None:
    queue = _queue(node_count)

    assert len(queue.pop_due(node_count, 1000)) == burst
    assert queue.pop_due(node_count, 1000) == []
    assert len(queue.pop_due(node_count, 1010)) == per_ten_seconds


def test_node_that_returns_loses_its_place() -> None:
    queue = _queue(12)
    queue.pop_due(12, 0)

    queue.discard("n10")

    assert queue.pop_due(12, 60) == ["n11"]
