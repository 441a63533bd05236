"""Rebalancing moves tasks to idle nodes: one at a time, start-first, and only if enabled."""

from __future__ import annotations

from collections import Counter

import pytest

from manager.orchestrator.core.move import MOVE_TIMEOUT_NS
from manager.orchestrator.core.rebalance import FAILED_NODE_COOLDOWN_NS
from manager.orchestrator.core.reconcile import reconcile
from skep.api.types.services import ReplicatedService, ServiceMode
from skep.api.types.tasks import Placement, PlacementPreference, SpreadOver, TaskState
from tests.unit.manager.orchestrator.core.world import World, replicas, spec
from tests.unit.manager.scheduler.core.samples import node

S = TaskState


def unbalanced_world(should_rebalance: bool = True) -> World:
    """Return six tasks on two nodes, and a third node that is new."""
    world = World(spec(replicas(6)), names="ab")
    world.should_rebalance = should_rebalance
    world.settle()
    world.nodes["c"] = node("c")
    return world


def tasks_per_node(world: World) -> dict[str, int]:
    """Return how many tasks run on each node."""
    return dict(Counter(task.node_id for task in world.running()))


def start_move(world: World) -> str:
    """Wait out the stable period; return the id of the task created on the new node."""
    world.pass_time(10)
    world.orchestrate()
    (moved,) = (task.id for task in world.tasks.values() if task.node_id == "c")
    return moved


def test_a_new_node_gets_its_share() -> None:
    world = unbalanced_world()

    world.settle()

    assert tasks_per_node(world) == {"a": 2, "b": 2, "c": 2}
    assert world.slots() == [1, 2, 3, 4, 5, 6]


def test_nothing_moves_without_the_rebalance_label() -> None:
    """Docker never moves running tasks, so that is the default."""
    world = unbalanced_world(should_rebalance=False)

    world.settle()

    assert tasks_per_node(world) == {"a": 3, "b": 3}


def test_tasks_move_one_at_a_time_without_losing_a_replica() -> None:
    world = unbalanced_world()
    moves = []

    for _ in range(40):
        world.pass_time(1)
        for _ in range(10):
            world.round()
            assert 6 <= len(world.running()) <= 7
        moves.append(tasks_per_node(world).get("c", 0))

    assert set(moves) == {1, 2}
    assert moves.count(1) >= 10


@pytest.mark.slow
def test_failed_move_keeps_the_old_task_and_avoids_the_node() -> None:
    world = unbalanced_world()
    world.fails = lambda task: task.node_id == "c"

    world.settle_for(FAILED_NODE_COOLDOWN_NS // 2)

    assert tasks_per_node(world) == {"a": 3, "b": 3}
    assert sum(task.node_id == "c" for task in world.tasks.values()) == 1


def test_move_is_cancelled_after_its_timeout() -> None:
    world = unbalanced_world()
    moved = start_move(world)

    world.now_ns += MOVE_TIMEOUT_NS
    world.orchestrate()

    assert S.SHUTDOWN is world.tasks[moved].desired_state
    assert tasks_per_node(world) == {"a": 3, "b": 3}


def test_update_cancels_a_move() -> None:
    world = unbalanced_world()
    moved = start_move(world)

    world.update(spec(replicas(6), image="b"))
    world.orchestrate()

    assert S.SHUTDOWN is world.tasks[moved].desired_state
    assert reconcile(world.view(), world.now_ns, lambda: "new").actions == []


def test_an_old_task_that_ends_during_its_move_is_not_replaced_twice() -> None:
    world = unbalanced_world()
    moved = start_move(world)
    (old,) = (task for task in world.running() if task.slot == world.tasks[moved].slot)

    world.set_state(old.id, S.FAILED)
    world.orchestrate()

    alive = [task.id for task in world.tasks.values() if task.desired_state is S.RUNNING]
    assert len(alive) == 6
    assert moved in alive


def test_spread_preferences_take_precedence_over_balance() -> None:
    """Half of the tasks in each zone, though one zone has a single node."""
    placement = Placement(
        Preferences=[PlacementPreference(Spread=SpreadOver(SpreadDescriptor="node.labels.zone"))]
    )
    mode = ServiceMode(Replicated=ReplicatedService(6))
    world = World(spec(mode, Placement=placement), names="")
    world.should_rebalance = True
    world.nodes["a"] = node("a", labels={"zone": "east"})
    world.settle()
    world.nodes["b"] = node("b", labels={"zone": "west"})

    world.settle()

    assert tasks_per_node(world) == {"a": 6}
