"""The permitted writers of a volume, as the machines see them."""

import asyncio
from collections import Counter
from contextlib import suppress

import pytest

from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Oracle
from tests.sim.cluster.second_writers import (
    MISTAKES,
    STAGING,
    build_service,
    create_second_service,
    deploy,
    deploy_second_stack,
    restart_containers,
    scale_to_two,
    warns_of_empty_volume,
)
from tests.sim.cluster.shop import DATABASE
from tests.sim.cluster.world import wait_until


@simulated(managers=1)
async def test_no_mistake_replaces_or_doubles_the_database(cluster):
    await install_shop(cluster)
    ((machine, first),) = cluster.list_running(DATABASE)
    machine.engine.end(first, 1)
    await asyncio.sleep(20)
    (before,) = cluster.list_running(DATABASE)

    for mistake in MISTAKES:
        with suppress(ApiError):
            await mistake(cluster)
        await asyncio.sleep(10)

    assert cluster.list_running(DATABASE) == [before]
    assert before[1].exit is not None  # it has been restarted


@simulated()
async def test_stack_without_homes_is_warned_of_an_empty_volume_while_the_home_is_down(cluster):
    _, oracle = await install_shop(cluster)
    ((home, _),) = cluster.list_running(DATABASE)
    home.power_off()
    await asyncio.sleep(30)
    await create_second_service(cluster)

    plan = await deploy_second_stack(cluster)

    assert warns_of_empty_volume(plan)
    oracle.separate_writers.add(STAGING)
    assert await wait_until(lambda: cluster.list_running(STAGING), 60)
    home.power_on()
    assert await wait_until(lambda: cluster.list_running(DATABASE), 60)
    assert [machine for machine, _ in cluster.list_running(DATABASE)] == [home]


@simulated()
async def test_new_stack_gets_no_empty_volume_while_the_home_is_down(cluster):
    await install_shop(cluster)
    ((home, _),) = cluster.list_running(DATABASE)
    home.power_off()
    await asyncio.sleep(30)

    with pytest.raises(ApiError, match="beside shop_db"):
        await deploy_second_stack(cluster)


@simulated(managers=1)
async def test_restart_keeps_a_task_that_would_not_be_replaced(cluster):
    spec = build_service(DATABASE)
    spec["TaskTemplate"]["RestartPolicy"] = {"Condition": "none"}
    await deploy(cluster, spec)
    await asyncio.sleep(20)

    await restart_containers(cluster)
    await asyncio.sleep(10)

    (task,) = await cluster.request("GET", "/tasks")
    assert (task["Status"]["State"], len(cluster.list_running())) == ("running", 1)


@simulated(managers=1)
async def test_revived_container_of_an_ended_task_is_reported_and_keeps_running(cluster):
    await deploy(cluster, build_service(DATABASE))
    await asyncio.sleep(20)
    ((machine, container),) = cluster.list_running()
    machine.engine.end(container, 1)

    await machine.engine.start(container.spec.name)  # as the engine of 0.4.0 did
    await asyncio.sleep(30)

    assert "stray-writer" in [f.Reason for f in (await cluster.read_overview()).Problems]
    assert cluster.list_running() == [(machine, container)]


@pytest.mark.slow_cases
@pytest.mark.parametrize("strategy", ["rolling", "canary"])
@simulated(managers=1)
async def test_web_and_worker_write_together_through_an_overlapping_update(cluster, strategy):
    Oracle(cluster).permitted_writers["uploads"] = Counter(blog_web=4, blog_worker=1)
    web, worker = (build_service(f"blog_{name}", "uploads", "app:1") for name in ("web", "worker"))
    await deploy(cluster, web, worker)
    await asyncio.sleep(20)
    await scale_to_two(cluster, "blog_web")
    await asyncio.sleep(10)
    web |= {"Mode": {"Replicated": {"Replicas": 2}}, "UpdateConfig": {"Order": "start-first"}}
    web["Labels"]["skep.rollout.strategy"] = strategy
    web["EndpointSpec"] = {"Ports": [{"TargetPort": 80, "PublishedPort": 80}]}
    web["TaskTemplate"]["ContainerSpec"]["Image"] = "app:2"

    await deploy(cluster, web, worker)

    assert await wait_until(lambda: len(cluster.list_running("blog_web")) > 2, 60)
    assert "second-writer" not in [f.Reason for f in (await cluster.read_overview()).Problems]
