"""The tasks of a down node that other nodes still reach serve until they are replaced."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import NODE_RESTARTED, RestartPolicy, TaskState
from skep.process.times import SECOND_NS
from tests.unit.manager.orchestrator.core.world import World, replicas, spec

S = TaskState
ORDERS = ["stop-first", "start-first"]


def lose_daemon(world: World, name: str, **parts: str) -> None:
    """Let a node be down, while its containers serve."""
    world.set_node(name, state="down", **parts)
    node = world.nodes[name]
    meta = replace(node.meta, updated_ns=world.now_ns)
    world.nodes[name] = replace(node, is_serving=True, meta=meta)


def settled(world: World) -> World:
    world.settle()
    world.pass_time(60)
    return world


@pytest.mark.parametrize("availability", ["active", "drain"])
def test_task_is_stopped_only_once_its_replacement_runs(availability: str) -> None:
    world = settled(World(spec(replicas(1))))
    (old,) = world.running()
    started_ns = world.now_ns

    lose_daemon(world, old.node_id, availability=availability)
    for _ in range(20):
        world.round()
        assert world.running()

    (new,) = world.running()
    assert new.node_id != old.node_id
    assert new.running_ns == started_ns  # without a restart delay


def test_node_that_returns_first_keeps_its_task() -> None:
    world = settled(World(spec(replicas(1))))
    (old,) = world.running()
    lose_daemon(world, old.node_id)
    world.round()
    assert len(world.tasks) == 2

    world.set_node(old.node_id)
    world.settle()

    assert world.running() == [old]


def test_task_serves_while_its_replacements_fail() -> None:
    world = settled(World(spec(replicas(1))))
    (old,) = world.running()
    world.fails = lambda _task: True
    lose_daemon(world, old.node_id)

    world.settle_for(30 * SECOND_NS)
    assert world.running() == [old]
    world.fails = lambda _task: False
    world.settle()

    assert [task.node_id != old.node_id for task in world.running()] == [True]


def test_failed_replacement_follows_the_restart_policy() -> None:
    world = settled(World(spec(replicas(1), restart=RestartPolicy(Condition="none"))))
    (old,) = world.running()
    world.fails = lambda _task: True

    lose_daemon(world, old.node_id)
    world.settle()

    assert (world.running(), len(world.tasks)) == ([old], 2)


def test_stateful_task_outlasts_any_absence_of_its_daemon() -> None:
    world = settled(World(replace(spec(replicas(1)), Labels={"skep.stateful": "true"})))
    (old,) = world.running()
    world.schedule = lambda: None  # type: ignore[method-assign] # its claim fits no other node

    lose_daemon(world, old.node_id)
    world.settle_for(60 * SECOND_NS)
    assert world.running() == [old]
    assert [task.desired_state for task in world.tasks.values()] == [S.RUNNING, S.READY]
    world.set_node(old.node_id)
    world.settle()

    assert [task for task in world.tasks.values() if task.desired_state <= S.RUNNING] == [old]


@pytest.mark.parametrize(("condition", "is_kept"), [("any", True), ("none", False)])
def test_stateful_task_outlasts_a_partition_if_a_power_cut_would_restart_it(
    condition: str, is_kept: bool
) -> None:
    service = spec(replicas(1), restart=RestartPolicy(Condition=condition))
    world = settled(World(replace(service, Labels={"skep.stateful": "true"})))
    (old,) = world.running()
    world.schedule = lambda: None  # type: ignore[method-assign] # its claim fits no other node

    world.set_node(old.node_id, state="down")
    world.settle_for(60 * SECOND_NS)
    assert len(world.tasks) == 2  # the replacement names the volume that it waits for
    world.set_node(old.node_id)
    world.orchestrate()

    (wanted,) = (task for task in world.tasks.values() if task.desired_state <= S.RUNNING)
    assert (wanted.id == old.id) is is_kept


def test_stateful_task_that_died_with_its_node_is_restarted_at_once() -> None:
    world = settled(World(replace(spec(replicas(1)), Labels={"skep.stateful": "true"})))
    (old,) = world.running()
    world.set_state(old.id, S.FAILED)
    ended = world.tasks[old.id]
    world.tasks[old.id] = replace(ended, status=replace(ended.status, Err=NODE_RESTARTED))
    returned_ns = world.now_ns

    world.settle()

    assert [task.running_ns for task in world.running()] == [returned_ns]


def test_stateful_task_is_stopped_once_its_replacement_has_another_node() -> None:
    world = settled(World(replace(spec(replicas(1)), Labels={"skep.stateful": "true"})))
    (old,) = world.running()

    world.set_node(old.node_id, state="down")
    world.settle()

    assert world.tasks[old.id].desired_state is S.SHUTDOWN
    assert [task.node_id != old.node_id for task in world.running()] == [True]


def test_task_is_given_up_when_its_node_gets_out_of_reach() -> None:
    world = settled(World(spec(replicas(1))))
    (old,) = world.running()
    lose_daemon(world, old.node_id)
    world.round()

    world.set_node(old.node_id, state="down")
    world.orchestrate()
    assert world.tasks[old.id].desired_state is S.SHUTDOWN
    world.settle()

    assert (len(world.running()), len(world.tasks)) == (1, 2)


@pytest.mark.slow
@given(
    st.sampled_from(ORDERS),
    st.booleans(),
    st.lists(
        st.tuples(
            st.sampled_from(["daemon", "machine", "return", "update"]),
            st.sampled_from("ab"),
            st.integers(0, 9),
        ),
        max_size=8,
    ),
)
def test_absences_and_updates_converge(
    order: str, is_healed: bool, steps: list[tuple[str, str, int]]
) -> None:
    update, image = UpdateConfig(Order=order), "0"
    world = settled(World(spec(replicas(3), image, update=update)))
    for number, (kind, name, round_count) in enumerate(steps, 1):
        if kind == "update":
            image = str(number)
            world.update(spec(replicas(3), image, update=update))
        elif kind == "daemon" and world.nodes[name].status.State == "ready":
            lose_daemon(world, name)
        elif kind != "daemon":
            world.set_node(name, state="down" if kind == "machine" else "ready")
        for _ in range(round_count):
            world.round()
            world.pass_time(0.1)

    for name in "ab" if is_healed else "":
        world.set_node(name)
    world.settle()

    assert sorted(task.slot for task in world.running(image)) == [1, 2, 3]
    assert [world.nodes[task.node_id].status.State for task in world.running()] == ["ready"] * 3
