"""The pace at which nodes get their changes."""

from __future__ import annotations

from math import inf

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.node_queue import (
    BULK_NODES_PER_S,
    BURST_NODE_COUNT,
    URGENT_NODES_PER_S,
    NodeQueue,
    is_urgent,
)
from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState, TaskStatus


def fill_queue(count: int) -> NodeQueue:
    queue = NodeQueue()
    for number in range(count):
        queue.add(f"n{number}")
    return queue


def take_all(queue: NodeQueue, now_s: float, report_wait_s: float = 0.0) -> list[str]:
    """Return the nodes that are served without a delay."""
    node_ids, delay_s = [], 0.0
    while not delay_s:
        taken, delay_s = queue.take(now_s, report_wait_s)
        node_ids += taken
    return node_ids


def test_idle_manager_serves_each_change_at_once() -> None:
    queue = NodeQueue()
    for _ in range(3):
        queue.add("n1")
        assert queue.take(10.0) == (["n1"], inf)


def test_moderate_burst_is_served_without_a_delay() -> None:
    assert len(take_all(fill_queue(200), 10.0)) == 200


def test_nodes_are_paced_while_changes_arrive_and_not_afterwards() -> None:
    queue, served = fill_queue(5000), []
    for step in range(21):
        queue.add("n4999")
        served += take_all(queue, 10 + step / 10)
    assert len(served) == pytest.approx(BURST_NODE_COUNT + 2 * BULK_NODES_PER_S, abs=10)

    served += take_all(queue, 14.0)

    assert served == [f"n{number}" for number in range(5000)]


def test_urgent_node_overtakes_the_queue_but_does_not_block_it() -> None:
    queue = fill_queue(5000)
    for number in range(4000, 5000):
        queue.add(f"n{number}", is_urgent=True)

    node_ids, _ = queue.take(10.0)

    assert {"n4000", "n0"} <= set(node_ids)


def test_urgent_node_is_served_at_once_when_the_bulk_has_used_its_rate() -> None:
    queue = fill_queue(5000)
    take_all(queue, 10.0)
    queue.add("n4000", is_urgent=True)

    assert take_all(queue, 10.0, report_wait_s=5.0) == ["n4000"]
    assert "n4000" not in take_all(queue, 20.0)


def test_flood_of_urgent_changes_is_paced() -> None:
    queue, served = NodeQueue(), []
    for now_s in (10.0, 10.5):
        for number in range(5000):
            queue.add(f"n{number}", is_urgent=True)
        served += take_all(queue, now_s)

    assert len(served) == BURST_NODE_COUNT + URGENT_NODES_PER_S / 2


def test_urgent_changes_do_not_prolong_the_pace_of_the_bulk() -> None:
    queue = fill_queue(1000)
    served = take_all(queue, 10.0)
    queue.add("other", is_urgent=True)

    assert len(served + take_all(queue, 11.0)) == 1001


def test_bulk_slows_down_but_continues_while_reports_wait() -> None:
    queue = fill_queue(5000)
    take_all(queue, 10.0)

    assert 0 < len(take_all(queue, 15.0, report_wait_s=1.0)) < BULK_NODES_PER_S


def test_node_with_many_changes_has_a_turn_to_itself() -> None:
    queue = NodeQueue()
    for node_id in ["n1", "n2"] * 100:
        queue.add(node_id)

    assert queue.take(10.0) == (["n1"], 0.0)


@pytest.mark.parametrize(
    ("slot", "state", "desired", "expected"),
    [
        (5, TaskState.PENDING, TaskState.RUNNING, True),
        (5000, TaskState.PENDING, TaskState.RUNNING, False),
        (0, TaskState.PENDING, TaskState.RUNNING, False),
        (5000, TaskState.RUNNING, TaskState.REMOVE, False),
        (5000, TaskState.PENDING, TaskState.READY, True),
        (5000, TaskState.READY, TaskState.RUNNING, True),
        (5000, TaskState.RUNNING, TaskState.SHUTDOWN, True),
    ],
)
def test_only_the_bulk_of_a_large_service_is_not_urgent(
    slot: int, state: TaskState, desired: TaskState, *, expected: bool
) -> None:
    old = Task(id="t", slot=slot, status=TaskStatus(State=state))

    assert is_urgent(old, replace(old, desired_state=desired)) is expected
