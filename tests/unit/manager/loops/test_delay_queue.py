"""The delaying work queue."""

from __future__ import annotations

from manager.loops.controller import NEVER
from manager.loops.delay_queue import DelayQueue


def test_key_is_due_once_at_its_earliest_time() -> None:
    queue = DelayQueue()
    queue.add("a", 5.0)
    queue.add("a", 3.0)
    queue.add("a", 9.0)

    assert queue.pop_due(2.0) == []
    assert queue.delay_s(2.0) == 1.0
    assert queue.pop_due(3.0) == ["a"]
    assert queue.pop_due(10.0) == []
    assert queue.delay_s(10.0) == NEVER


def test_slow_key_cools_down_and_is_not_lost() -> None:
    """However often a large service changes, it does not monopolise the CPU."""
    queue = DelayQueue()
    queue.cool_down("big", started_s=1.0, now_s=1.5)
    queue.add("big")
    queue.add("small")

    assert queue.pop_due(1.6) == ["small"]
    assert 3.0 < queue.delay_s(0.0) <= 3.5
    assert queue.pop_due(3.5) == ["big"]


def test_fast_key_has_no_cooldown() -> None:
    queue = DelayQueue()
    queue.cool_down("a", started_s=1.0, now_s=1.0005)
    queue.add("a")

    assert queue.pop_due(1.0005) == ["a"]


def test_unread_keys_stay_ahead_of_a_key_that_is_added_again() -> None:
    queue = DelayQueue()
    for key in "abc":
        queue.add(key)

    queue.add(next(queue.iter_due(0.0)))

    assert queue.pop_due(0.0) == ["b", "c", "a"]


def test_key_that_is_added_during_an_iteration_waits_for_the_next() -> None:
    queue, keys = DelayQueue(), []
    queue.add("a")

    for key in queue.iter_due(1.0):
        keys.append(key)
        queue.add(key)

    assert (keys, queue.delay_s(1.0)) == (["a"], 0.0)
