"""Disks that are dead, hung, full or slow."""

import asyncio

import pytest

from tests.sim.cluster import faults
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.disk_rules import (
    NOTICE_S,
    check_broken_disk,
    check_slow_disk,
    list_disk_errors,
)
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.shop import DATABASE, WEB
from tests.sim.cluster.world import wait_until

BROKEN = pytest.mark.parametrize("state", [DiskState.HUNG, DiskState.DEAD])


async def create_config(cluster, via=None):
    await cluster.request("POST", "/configs/create", {"Name": "c", "Data": b"x"}, via=via)


@pytest.mark.slow_cases
@BROKEN
@simulated(managers=3)
async def test_idle_leader_with_a_broken_disk_is_named_and_replaced(cluster, state):
    await asyncio.sleep(10)
    machine = cluster.leader

    await check_broken_disk(cluster, Oracle(cluster), machine, state)

    await asyncio.sleep(15)
    await create_config(cluster, via=machine)
    assert await cluster.read_node_state(machine) == "ready"
    assert await list_disk_errors(cluster, via=machine) == []


@pytest.mark.slow
@BROKEN
@simulated(managers=1, workers=1)
async def test_worker_with_a_broken_disk_is_named_and_keeps_its_containers(cluster, state):
    shop, oracle = await install_shop(cluster)

    with oracle.expect(Rule.CONTAINERS_STAY):
        await check_broken_disk(cluster, oracle, cluster["w1"], state)
        await wait_converged(cluster, shop)


@pytest.mark.slow_cases
@pytest.mark.parametrize("managers", [1, 2])
def test_leader_that_has_no_successor_stays_and_names_its_hung_disk(managers):
    @simulated(managers=managers, workers=1)
    async def run(cluster):
        machine = cluster.leader
        await check_broken_disk(cluster, Oracle(cluster), machine, DiskState.HUNG)
        assert cluster.leader is machine

        await asyncio.sleep(5)
        assert await list_disk_errors(cluster) == []
        assert {await cluster.read_node_state(m) for m in cluster.machines} == {"ready"}

    run()


@pytest.mark.slow
@simulated(managers=5)
async def test_managers_with_hung_disks_win_no_election(cluster):
    await asyncio.sleep(10)
    followers = [machine for machine in cluster.machines if machine is not cluster.leader]
    successor = max(followers, key=lambda m: m.manager.components.consensus.status().raft_id)
    hung = cluster.leader, successor
    for machine in reversed(hung):
        machine.disk.set_state(DiskState.HUNG)
        await asyncio.sleep(2)
    await asyncio.sleep(NOTICE_S - 2)

    for _ in range(3):
        assert cluster.leader not in (None, *hung)
        await faults.kill_manager(cluster, cluster.leader, 0)
        await asyncio.sleep(12)
    await create_config(cluster, via=cluster.leader)


@simulated(managers=3)
async def test_follower_with_a_hung_disk_shows_the_status_and_refuses_stale_reads(cluster):
    cluster["m3"].disk.set_state(DiskState.HUNG)
    await asyncio.sleep(NOTICE_S)

    async with asyncio.timeout(1):
        assert not (await cluster.read_overview(via=cluster["m3"])).IsStale
        with pytest.raises(ApiError, match=r"503 .*disk does not answer"):
            await cluster.request("GET", "/configs", via=cluster["m3"])


@pytest.mark.slow
@simulated(managers=1, workers=2)
async def test_node_with_a_hung_disk_keeps_a_session_that_brings_settings_to_store(cluster):
    cluster["w1"].disk.set_state(DiskState.HUNG)
    await cluster.update_node(cluster["w2"], Role="manager")
    await asyncio.sleep(NOTICE_S)

    await faults.kill_manager(cluster, cluster.leader, 0)
    await asyncio.sleep(40)

    assert await list_disk_errors(cluster) == [("w1", "disk-hung")]
    cluster["w1"].disk.set_state(DiskState.FINE)
    assert await wait_until(lambda: len(cluster["w1"].node.state.managers) == 2, 15)


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("mode", "mounts", "expected"),
    [
        ({"Replicated": {"Replicas": 2}}, [], 2),
        ({"Replicated": {"Replicas": 2}}, [{"Type": "volume", "Source": "v", "Target": "/v"}], 1),
        ({"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 2}}, [], 1),
    ],
)
@simulated(managers=1, workers=1)
async def test_unstarted_task_leaves_a_hung_disk_unless_it_is_a_job_or_has_data(
    cluster, mode, mounts, expected
):
    cluster["w1"].disk.set_state(DiskState.HUNG)
    template = {"ContainerSpec": {"Image": "app:1", "Mounts": mounts}}
    spec = {"Name": "app", "Mode": mode, "TaskTemplate": template}
    await cluster.request("POST", "/services/create", spec)

    await asyncio.sleep(NOTICE_S)

    assert [machine.name for machine, _ in cluster.list_running()] == ["m1"] * expected
    cluster["w1"].disk.set_state(DiskState.FINE)
    await asyncio.sleep(10)
    assert len(cluster.list_running()) == 2


@pytest.mark.slow
@pytest.mark.parametrize("state", [DiskState.HUNG, DiskState.DEAD, DiskState.FULL])
@simulated(managers=1, workers=2)
async def test_update_completes_while_the_disk_of_the_database_is_broken(cluster, state):
    await cluster.update_node(cluster["m1"], Availability="pause")
    await install_shop(cluster)
    ((machine, _),) = cluster.list_running(DATABASE)
    machine.disk.set_state(state)
    web = await cluster.request("GET", f"/services/{WEB}")
    web["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "web:fixed"
    web["Spec"]["UpdateConfig"]["FailureAction"] = "continue"  # a full disk rejects one task

    target = f"/services/{WEB}/update?version={web['Version']['Index']}"
    await cluster.request("POST", target, web["Spec"])
    await asyncio.sleep(90)

    assert [c.image for _, c in cluster.list_running(WEB)].count("web:fixed") == 3
    status = (await cluster.request("GET", f"/services/{WEB}"))["UpdateStatus"]
    assert status["State"] == "completed"


@pytest.mark.slow
@simulated(managers=1, workers=2)
async def test_deploy_completes_beside_an_empty_node_whose_disk_has_just_hung(cluster):
    await cluster.update_node(cluster["w2"], Availability="pause")
    shop, _ = await install_shop(cluster)
    await cluster.update_node(cluster["w2"], Availability="active")
    await asyncio.sleep(10)
    cluster["w2"].disk.set_state(DiskState.HUNG)

    await shop.deploy(migration_s=1)
    await asyncio.sleep(90)

    assert await shop.read_revision() == (2, "deployed"), await cluster.read_overview()


@pytest.mark.slow
@simulated(managers=3)
async def test_slow_disk_of_a_busy_leader_has_no_consequence(cluster):
    shop, oracle = await install_shop(cluster)
    await shop.deploy()

    await check_slow_disk(cluster, oracle, cluster.leader)

    await wait_converged(cluster, shop)
