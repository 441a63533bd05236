"""The pace at which nodes get their changes."""

from __future__ import annotations

from math import inf

import pytest
from msgspec.structs import replace

from api.types.tasks import TaskState, TaskStatus
from manager.core.dispatcher.node_queue import NODES_PER_S, NodeQueue, is_urgent
from manager.core.objects.task import Task


def fill_queue(count: int) -> NodeQueue:
    queue = NodeQueue()
    for number in range(count):
        queue.add(f"n{number}")
    return queue


def take_all(queue: NodeQueue, now_s: float) -> list[str]:
    """Return the nodes that are served without a delay."""
    node_ids, delay_s = [], 0.0
    while not delay_s:
        taken, delay_s = queue.take(now_s)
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
    assert len(served) == pytest.approx(3 * NODES_PER_S, abs=10)

    served += take_all(queue, 13.0)

    assert served == [f"n{number}" for number in range(5000)]


def test_urgent_node_overtakes_the_queue_but_does_not_block_it() -> None:
    queue = fill_queue(5000)
    for number in range(4000, 5000):
        queue.add(f"n{number}", is_urgent=True)

    node_ids, _ = queue.take(10.0)

    assert {"n4000", "n0"} <= set(node_ids)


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
