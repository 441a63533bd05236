"""`skep status` rests on fresh evidence."""

import asyncio

import pytest

from agent.executor.interface import ExitStatus
from skep.client.output.overview import format_overview
from skep.process.tasks import wait_first
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.shop import DATABASE
from tests.sim.cluster.status import check_recovery, watch_status

LONG_HEARTBEAT = {"Dispatcher": {"HeartbeatPeriod": 30 * 10**9}}


@pytest.mark.slow_cases
@pytest.mark.parametrize("returning", [("m1",), ("m1", "w1")])
@simulated(managers=1, workers=1, spec=LONG_HEARTBEAT)
async def test_status_is_not_clean_after_a_power_cut_until_the_tasks_run(cluster, returning):
    await cluster.update_node(cluster["m1"], Availability="pause")
    _, oracle = await install_shop(cluster)

    async def cut_power():
        for machine in cluster.machines:
            machine.power_off()
        await asyncio.sleep(30)
        for name in returning:
            cluster[name].power_on()
        await asyncio.sleep(40)

    await wait_first(watch_status(cluster, oracle), cut_power())

    assert bool((await cluster.read_overview()).Problems) == ("w1" not in returning)


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=LONG_HEARTBEAT)
async def test_frozen_daemon_is_unknown_long_before_its_heartbeat_is_missed(cluster):
    _, oracle = await install_shop(cluster)
    await asyncio.sleep(20)
    checks = (await cluster.read_overview()).Checks
    assert {(check.State, check.AgeSeconds < 15) for check in checks} == {("passed", True)}

    cluster["w1"].daemon.process.freeze()
    await asyncio.sleep(9)

    overview = await cluster.read_overview()
    assert await cluster.read_node_state(cluster["w1"]) == "ready"
    assert {(f.Reason, f.IsUnknown) for f in overview.Problems} == {
        ("node-silent", True),
        ("tasks-unknown", True),
    }
    states = {check.Name: check.State for check in overview.Checks}
    assert (states["services"], states["the quorum"]) == ("unknown", "passed")
    cluster["w1"].daemon.process.thaw()
    await check_recovery(cluster, oracle)


@pytest.mark.slow
@simulated(managers=3)
async def test_lost_node_is_one_entry_that_begins_with_its_harm(cluster):
    await install_shop(cluster)
    await cluster.request("DELETE", "/services/cache")
    ((home, _),) = cluster.list_running(DATABASE)

    home.power_off()

    for _ in range(4):
        await asyncio.sleep(7)
        lines = [*format_overview(await cluster.read_overview(), has_details=True)]
        wrong = lines[lines.index("Wrong:") + 1 :]
        entries = [line.split()[1] for line in wrong[: wrong.index("")] if line[2] != " "]
        assert entries == [f"node/{home}:"], lines
    assert wrong[2].split()[:2] == ["-", f"service/{DATABASE}:"]


@pytest.mark.slow
@simulated(managers=3)
async def test_hung_disk_has_its_database_and_its_lost_vote_as_effects(cluster):
    await install_shop(cluster)
    ((home, _),) = cluster.list_running(DATABASE)

    home.disk.set_state(DiskState.HUNG)
    await asyncio.sleep(20)

    problems = (await cluster.read_overview(cluster.leader)).Problems
    (cause,) = [finding for finding in problems if finding.IsCause]
    effects = {(f.Name, f.Reason) for f in problems if f.NodeID == cause.NodeID}
    assert cause.Reason == "disk-hung"
    assert effects >= {(DATABASE, "tasks-unknown"), ("", "quorum-at-risk")}


@simulated(managers=1, workers=1)
async def test_giving_up_data_is_not_suggested_while_its_node_restarts(cluster):
    await cluster.update_node(cluster["m1"], Availability="pause")
    await install_shop(cluster)
    cluster["w1"].daemon.terminate()
    await asyncio.sleep(5)
    service = await cluster.request("GET", f"/services/{DATABASE}")
    service["Spec"]["TaskTemplate"]["ForceUpdate"] = 1
    target = f"/services/{DATABASE}/update?version={service['Version']['Index']}"
    await cluster.request("POST", target, service["Spec"])
    await asyncio.sleep(5)

    tasks = str(await cluster.request("GET", "/tasks"))
    assert "waits for the volume shop_data" in tasks
    assert "volume release" not in tasks


@simulated(managers=1, workers=1)
async def test_giving_up_data_is_not_suggested_while_its_drained_node_is_off(cluster):
    await cluster.update_node(cluster["m1"], Availability="pause")
    _, oracle = await install_shop(cluster)
    oracle.drained.append(cluster["w1"])
    await cluster.update_node(cluster["w1"], Availability="drain")
    await asyncio.sleep(20)
    cluster["w1"].power_off()
    await asyncio.sleep(40)

    tasks = str(await cluster.request("GET", "/tasks"))
    assert "once it is back, use `skep node activate w1`" in tasks
    assert "volume release" not in tasks


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_database_that_died_with_its_disk_is_not_blamed_on_a_rotation(cluster):
    await cluster.update_node(cluster["m1"], Availability="pause")
    shop, _ = await install_shop(cluster)
    await shop.rotate_secret()
    await asyncio.sleep(40)
    ((home, container),) = cluster.list_running(DATABASE)

    home.disk.set_state(DiskState.DEAD)
    home.engine.end(container, 1)
    await asyncio.sleep(20)

    problems = (await cluster.read_overview()).Problems
    (finding,) = [finding for finding in problems if finding.Name == DATABASE]
    assert finding.NodeID == home.node.node_id
    assert finding.After.startswith("the disk fault of node w1")
    assert "which cannot write to its disk" in finding.Message


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_clean_exit_at_a_reboot_is_not_blamed_on_the_deploy(cluster):
    await cluster.update_node(cluster["m1"], Availability="pause")
    await install_shop(cluster)
    ((machine, database),) = cluster.list_running(DATABASE)
    containers = machine.engine.list_running()

    machine.power_off()
    for container in containers:
        container.exit = ExitStatus(0, "stopped with the daemon")
    machine.power_on()
    await asyncio.sleep(5)

    problems = (await cluster.read_overview()).Problems
    (finding,) = (problem for problem in problems if problem.Name == database.service)
    assert finding.After.startswith("the restart of node w1")
