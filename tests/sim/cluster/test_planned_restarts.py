"""A daemon that restarts keeps its tasks and their data, and a machine that stops does not."""

import asyncio

import pytest

from manager.startup import bootstrap
from skep.api.compatibility import CompatibilityLevel
from tests.sim.cluster import faults
from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Rule
from tests.sim.cluster.shop import CACHE
from tests.sim.cluster.world import wait_until


async def install_on(cluster, machine):
    """Install the application with all its replicas on one machine."""
    others = [other for other in cluster.machines if other is not machine]
    for other in others:
        await cluster.update_node(other, Availability="pause")
    shop, oracle = await install_shop(cluster, {Rule.RESTART_KEEPS_DATA, Rule.CONTAINERS_STAY})
    for other in others:
        await cluster.update_node(other, Availability="active")
    await wait_converged(cluster, shop)
    return shop, oracle


def list_cache_hosts(cluster):
    return [machine.name for machine, _ in cluster.list_running(CACHE)]


@pytest.mark.slow
@simulated(managers=3)
async def test_restarting_leader_stays_up_for_minutes_under_changing_leaders(cluster):
    machine = cluster.leader
    shop, oracle = await install_on(cluster, machine)

    with oracle.expect(Rule.CONTAINERS_STAY):
        restart = asyncio.create_task(faults.restart_daemon(cluster, machine, 100))
        await asyncio.sleep(30)
        await faults.kill_manager(cluster, cluster.leader, 0)
        await asyncio.sleep(60)
        assert await cluster.read_node_state(machine) == "disconnected"
        await restart
        await wait_converged(cluster, shop)


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_slow_restart_of_the_only_manager_stops_no_container(cluster):
    shop, oracle = await install_on(cluster, cluster["m1"])

    with oracle.expect(Rule.CONTAINERS_STAY):
        await faults.restart_daemon(cluster, cluster["m1"], 100)
        await wait_converged(cluster, shop)


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_restarting_node_outlasts_a_short_cut_and_is_down_after_five_minutes(cluster):
    machine = cluster["w1"]
    shop, oracle = await install_on(cluster, machine)

    with oracle.expect(Rule.CONTAINERS_STAY):
        restart = asyncio.create_task(faults.restart_daemon(cluster, machine, 330))
        await asyncio.sleep(30)
        await faults.isolate(cluster, machine, 8)
        await asyncio.sleep(250)
        assert await cluster.read_node_state(machine) == "disconnected"
        await asyncio.sleep(30)
        assert await cluster.read_node_state(machine) == "down"
        await restart
        await wait_converged(cluster, shop)


@simulated(managers=1, workers=1)
async def test_update_during_a_restart_waits_for_the_node_with_the_volume(cluster):
    await install_on(cluster, cluster["w1"])
    ((_, old),) = cluster.list_running(CACHE)
    restart = asyncio.create_task(faults.restart_daemon(cluster, cluster["w1"], 100))
    await asyncio.sleep(3)

    service = await cluster.request("GET", f"/services/{CACHE}")
    service["Spec"]["TaskTemplate"]["ForceUpdate"] = 1
    target = f"/services/{CACHE}/update?version={service['Version']['Index']}"
    await cluster.request("POST", target, service["Spec"])
    await restart
    await asyncio.sleep(20)

    assert (list_cache_hosts(cluster), old.is_running) == (["w1"], False)


@pytest.mark.parametrize("end", ["drain", "power cut"])
@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_task_stays_with_its_volume_after_a_crash_of_the_daemon(cluster, end):
    await install_on(cluster, cluster["w1"])
    cluster["w1"].daemon.process.kill()
    await asyncio.sleep(60)
    errors = [task["Status"].get("Err", "") for task in await cluster.request("GET", "/tasks")]
    assert list_cache_hosts(cluster) == ["w1"]
    assert any(error.startswith("waits for the volume cache on w1") for error in errors)

    if end == "drain":
        await cluster.update_node(cluster["w1"], Availability="drain")
    else:
        cluster["w1"].power_off()

    assert await wait_until(lambda: "m1" in list_cache_hosts(cluster), 45)


@pytest.fixture
def older_level(monkeypatch):
    monkeypatch.setattr(bootstrap, "NEWEST_LEVEL", CompatibilityLevel.V0_4)


@pytest.mark.usefixtures("older_level")
@pytest.mark.parametrize("labels", [{}, {"skep.backup.keep": "last=3"}])
@simulated(managers=1, workers=1)
async def test_older_level_keeps_only_a_task_with_backup_labels_with_its_volume(cluster, labels):
    await cluster.update_node(cluster["m1"], Availability="pause")
    mount = {"Type": "volume", "Source": "cache", "Target": "/cache"}
    template = {"ContainerSpec": {"Image": "cache", "Mounts": [mount]}}
    spec = {"Name": CACHE, "Labels": labels, "TaskTemplate": template}
    await cluster.request("POST", "/services/create", spec)
    assert await wait_until(lambda: list_cache_hosts(cluster) == ["w1"], 30)
    await cluster.update_node(cluster["m1"], Availability="active")

    cluster["w1"].daemon.process.kill()
    await asyncio.sleep(60)

    assert sorted(list_cache_hosts(cluster)) == (["w1"] if labels else ["m1", "w1"])


@pytest.mark.parametrize(("off_after_s", "down_after_s"), [(2, 15.5), (60, 72.5)])
@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_machine_that_is_switched_off_during_a_restart_gets_no_extra_time(
    cluster, off_after_s, down_after_s
):
    await install_on(cluster, cluster["w1"])
    cluster["w1"].daemon.terminate()
    await asyncio.sleep(off_after_s)

    cluster["w1"].power_off()
    await asyncio.sleep(down_after_s - off_after_s)

    assert await cluster.read_node_state(cluster["w1"]) == "down"
    assert await wait_until(lambda: list_cache_hosts(cluster) == ["m1"], 4)


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_node_that_stops_its_containers_fails_over_although_its_machine_answers(cluster):
    await install_on(cluster, cluster["w1"])

    cluster["w1"].daemon.terminate(has_live_restore=False)
    await asyncio.sleep(13)

    assert await cluster.read_node_state(cluster["w1"]) == "down"
    assert await wait_until(lambda: list_cache_hosts(cluster) == ["m1"], 4)
