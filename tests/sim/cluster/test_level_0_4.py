"""Below the level 0.5.0, deploys, jobs and nodes behave as in release 0.4.0."""

import asyncio

import pytest

from tests.sim.cluster import faults
from tests.sim.cluster.clocks import create_cron_job, get_store
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.disk_rules import NOTICE_S
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.scenarios import set_level
from tests.sim.cluster.services import (
    DATABASE,
    LOOPBACK,
    PUBLISHED,
    build_service,
    deploy,
    is_served,
)
from tests.sim.cluster.world import wait_until

OLD = {"defaults": "0.4.0"}


async def read_status(cluster):
    """Return the reasons of the problems, and those of the advice."""
    overview = await cluster.read_overview()
    return [f.Reason for f in overview.Problems], [entry.Reason for entry in overview.Advice]


async def measure_deploy_s(cluster, **web):
    started_s = asyncio.get_running_loop().time()
    assert await deploy(cluster, **OLD, **web) == ""
    return asyncio.get_running_loop().time() - started_s


@pytest.mark.parametrize("bind", [LOOPBACK, "0.0.0.0:9000", ""])
@simulated(managers=1)
async def test_release_may_give_up_its_published_port(cluster, bind):
    await set_level(cluster)
    await deploy(cluster, **OLD)

    assert await measure_deploy_s(cluster, BIND=bind) < 45


@pytest.mark.parametrize("opt_in", [OLD | {"labels": {"skep.readiness": "listen"}}, {}])
@simulated(managers=1)
async def test_label_or_newer_defaults_ask_for_the_check_of_ports(cluster, opt_in):
    await set_level(cluster)
    await deploy(cluster, **opt_in)

    assert "127.0.0.1:8000 only" in await deploy(cluster, **opt_in, BIND=LOOPBACK)


@simulated(managers=1)
async def test_new_service_on_loopback_gets_a_warning_and_advice(cluster):
    await set_level(cluster)

    assert await deploy(cluster, **OLD, BIND=LOOPBACK) == ""

    (service,) = (await cluster.request("GET", "/stacks/site"))["Services"]
    assert "127.0.0.1:8000 only" in service["Unproven"]
    assert await read_status(cluster) == ([], ["not-answering"])
    await set_level(cluster, "0.5.0")
    assert await read_status(cluster) == (["not-answering"], [])


@simulated(managers=1)
async def test_route_may_move_to_a_port_that_is_still_closed(cluster):
    await set_level(cluster)
    await deploy(cluster, **OLD, labels={"skep.http.port": "8000"})

    assert await deploy(cluster, **OLD, labels={"skep.http.port": "80"}) == ""


@simulated(managers=1)
async def test_changed_target_applies_at_once_until_the_level_is_raised(cluster):
    await set_level(cluster)
    await deploy(cluster, **OLD)
    update = asyncio.create_task(
        deploy(cluster, **OLD, ports=[80], BIND="0.0.0.0:80", OPENS_AFTER=20)
    )
    await asyncio.sleep(5)
    assert cluster.leader.plane.find_service(PUBLISHED).ports[0].TargetPort == 80

    await set_level(cluster, "0.5.0")
    await asyncio.sleep(2)

    assert is_served(cluster)
    assert await update == ""


@simulated(managers=1)
async def test_worker_that_exits_after_its_monitor_period_does_not_fail_the_deploy(cluster):
    await set_level(cluster)
    await deploy(cluster, build_service("worker", ports=[]), **OLD)

    worker = build_service("worker", ports=[], EXITS_AFTER=12)
    assert await deploy(cluster, worker, **OLD, OPENS_AFTER=12) == ""


@simulated(managers=1)
async def test_new_database_without_a_tcp_port_is_ready_at_once(cluster):
    await set_level(cluster)

    assert await measure_deploy_s(cluster, ports=[], container=DATABASE, EXPOSES=5432, BIND="") < 15


@pytest.mark.parametrize(("level", "problems"), [("0.4.0", []), ("0.5.0", ["start-delayed"])])
@simulated(managers=1)
async def test_gap_of_a_stop_first_update_is_no_error(cluster, level, problems):
    await set_level(cluster, level)
    web = OLD | {"order": "stop-first", "labels": {"skep.http.port": "8000"}}
    await deploy(cluster, **web)
    update = asyncio.create_task(deploy(cluster, **web, OPENS_AFTER=20))

    await asyncio.sleep(10)

    assert (await read_status(cluster))[0] == problems
    assert await update == ""


@simulated(managers=1, workers=1)
async def test_schedule_goes_on_elsewhere_if_the_node_of_its_run_is_lost(cluster):
    await set_level(cluster)
    await cluster.update_node(cluster["m1"], Availability="pause")
    spec = {
        "Name": "report",
        "Labels": {"skep.schedule": "*/10 * * * * *"},
        "Mode": {"ReplicatedJob": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "job:1", "Args": ["sleep", "100"]}},
    }
    await cluster.request("POST", "/services/create", spec)
    assert await wait_until(lambda: cluster.list_running("report"), 30)
    await cluster.update_node(cluster["m1"], Availability="active")

    cluster["w1"].power_off()
    await asyncio.sleep(40)

    assert [machine.name for machine, _ in cluster.list_running("report")] == ["m1"]


@simulated(managers=1, workers=1)
async def test_node_with_a_stopped_daemon_is_down_after_three_heartbeats(cluster):
    await set_level(cluster)
    restart = asyncio.create_task(faults.restart_daemon(cluster, cluster["w1"], 40))

    await asyncio.sleep(25)

    assert await cluster.read_node_state(cluster["w1"]) == "down"
    await restart


@simulated(managers=1, workers=1)
async def test_node_with_a_slow_write_stays_ready_and_gets_advice(cluster):
    await set_level(cluster)
    await asyncio.sleep(5)

    cluster["w1"].disk.set_state(DiskState.HUNG)
    await asyncio.sleep(NOTICE_S)

    assert await cluster.read_node_state(cluster["w1"]) == "ready"
    assert await read_status(cluster) == ([], ["disk-hung"])
    cluster["w1"].disk.set_state(DiskState.FINE)


@simulated(managers=1, workers=2)
async def test_leader_signs_and_runs_its_schedules_although_most_clocks_are_wrong(cluster):
    await set_level(cluster)
    count_runs = await create_cron_job(cluster, "*/10 * * * * *")
    cluster["w1"].clock_offset_s = cluster["w2"].clock_offset_s = 600
    await asyncio.sleep(20)
    store, before = get_store(cluster), count_runs()

    await asyncio.sleep(30)

    assert not store.clock.may_sign
    assert count_runs() == before + 3
    assert store.clock.read_signing_time_ns(store.view()) == cluster["m1"].now_ns()
    assert {f.Level for f in (await cluster.read_overview()).Problems} == {"warning"}
