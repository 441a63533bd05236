"""The decisions about a service's tasks, as the machines see them."""

import asyncio

import pytest

from manager.orchestrator.drain.core.status import describe_drain
from skep.api.types.tasks import TaskState
from tests.sim.cluster import faults
from tests.sim.cluster.engine import CRASHING, MISSING
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.services import create, read_update_state, update
from tests.sim.cluster.shop import DATABASE
from tests.sim.cluster.world import wait_until

SECOND_NS = 10**9


def list_images(cluster, name):
    return [container.image for _, container in cluster.list_running(name)]


@simulated(managers=1)
async def test_label_update_replaces_no_container(cluster):
    await create(cluster, "web", 2)
    before = cluster.list_running()

    await update(cluster, "web", Labels={"tier": "front"})
    await asyncio.sleep(10)

    assert (len(before), cluster.list_running()) == (2, before)
    assert len(await cluster.request("GET", "/tasks")) == 2


@pytest.mark.slow
@simulated()
async def test_update_completes_after_the_leader_is_killed(cluster):
    await create(cluster, "web", 6, update={"Parallelism": 1, "Delay": SECOND_NS})
    await update(cluster, "web", "app:2")
    assert await wait_until(lambda: "app:2" in list_images(cluster, "web"), 20)
    assert await read_update_state(cluster, "web") == "updating"

    await faults.kill_manager(cluster, cluster.leader, 0)
    await asyncio.sleep(45)

    assert await read_update_state(cluster, "web") == "completed"
    assert list_images(cluster, "web") == ["app:2"] * 6
    assert len({container.spec.name.split(".")[1] for _, container in cluster.list_running()}) == 6


@pytest.mark.slow
@simulated()
async def test_orderly_restart_of_the_leader_keeps_tasks_and_a_paused_update(cluster):
    await create(cluster, "idle", 3)
    await create(cluster, "web", 3)
    await update(cluster, "web", MISSING)
    await asyncio.sleep(5)
    assert await read_update_state(cluster, "web") == "paused"
    leader, before = cluster.leader, cluster.list_running()

    restart = asyncio.create_task(faults.restart_daemon(cluster, leader, 8))
    await asyncio.sleep(6)

    assert cluster.leader not in (None, leader)
    assert await cluster.read_node_state(leader) == "disconnected"
    await restart
    await asyncio.sleep(20)
    assert await cluster.read_node_state(leader) == "ready"
    assert await read_update_state(cluster, "web") == "paused"
    assert (len(before), cluster.list_running()) == (6, before)


@simulated(managers=1, workers=2)
async def test_unsatisfied_constraint_is_reported_and_scheduled_once_met(cluster):
    await create(cluster, "web", 1, Placement={"Constraints": ["node.labels.disk==ssd"]})
    (task,) = await cluster.request("GET", "/tasks")
    reason = "no suitable node (scheduling constraints not satisfied on 3 nodes)"
    assert (task["Status"]["Err"], cluster.list_running()) == (reason, [])

    await cluster.update_node(cluster["w1"], Labels={"disk": "ssd"})
    await asyncio.sleep(5)

    assert [machine.name for machine, _ in cluster.list_running()] == ["w1"]


@simulated(managers=1)
async def test_crash_loop_leaves_a_bounded_history_of_tasks_and_containers(cluster):
    await create(cluster, "crash", 1, CRASHING, RestartPolicy={"Delay": 0})
    await asyncio.sleep(30)

    tasks = await cluster.request("GET", "/tasks")

    assert sum(step.event == "ended with 1" for step in cluster.world.trace.steps) >= 7
    assert len(tasks) <= 6
    assert len(cluster["m1"].engine.containers) <= 7
    assert "task: non-zero exit (1)" in {task["Status"].get("Err") for task in tasks}


@simulated(managers=1, workers=1)
async def test_drain_names_a_task_that_needs_the_node_before_the_scheduler_has_seen_it(cluster):
    await install_shop(cluster)
    ((home, container),) = cluster.list_running(DATABASE)
    get_view = cluster.leader.manager.components.store.view

    await cluster.update_node(home, Availability="drain")
    assert await wait_until(
        lambda: get_view().tasks.require(container.task_id).desired_state > TaskState.RUNNING,
        5,
        step_s=0.001,
    )

    status = describe_drain(get_view(), get_view().nodes.require(home.node.node_id))
    assert [task.Name for task in status.PendingTasks] == [f"{DATABASE}.1"]
