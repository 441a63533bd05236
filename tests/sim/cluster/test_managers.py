"""Elections, quorums and changes of role."""

import asyncio

import pytest

from tests.sim.cluster import faults
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.manager_steps import list_configs, list_followers, read_term, write_config
from tests.sim.cluster.world import wait_until


@pytest.mark.slow
@simulated(managers=5)
async def test_five_managers_tolerate_two_failures_and_lose_their_quorum_at_three(cluster):
    leader, (second, third, fourth, fifth) = cluster.leader, list_followers(cluster)
    leader.power_off()
    second.power_off()
    assert await wait_until(lambda: cluster.leader, 10)

    await write_config(cluster, "kept", third)

    assert await list_configs(cluster, fourth) == ["kept"]
    third.power_off()
    await asyncio.sleep(5)
    with pytest.raises(ApiError, match="does not have a leader"):
        await list_configs(cluster, fifth)
    for machine in (leader, second, third):
        machine.power_on()
    await asyncio.sleep(15)
    assert await list_configs(cluster, leader) == ["kept"]


@pytest.mark.slow
@simulated()
async def test_partitioned_leader_is_replaced_and_serves_no_stale_read(cluster):
    leader = cluster.leader
    partition = asyncio.create_task(faults.isolate(cluster, leader, 40))
    await asyncio.sleep(30)

    assert cluster.leader not in (None, leader)
    with pytest.raises(ApiError, match="503"):
        await list_configs(cluster, leader)
    assert await cluster.read_node_state(leader) == "down"
    await partition
    await asyncio.sleep(20)
    assert {await cluster.read_node_state(machine) for machine in cluster.machines} == {"ready"}


@pytest.mark.slow
@simulated()
async def test_follower_that_is_cut_off_does_not_depose_the_leader(cluster):
    leader, follower = cluster.leader, list_followers(cluster)[0]
    term = read_term(leader)

    await faults.cut_links(cluster, [(leader, follower), (follower, leader)], 20)
    await asyncio.sleep(10)

    steps = cluster.world.trace.steps
    assert any(s.actor == f"{follower}/manager" and "CANDIDATE" in s.details for s in steps)
    await write_config(cluster, "written", follower)
    assert (cluster.leader, read_term(follower)) == (leader, term)


@pytest.mark.slow
@simulated()
async def test_frequent_elections_are_a_finding(cluster):
    for _ in range(3):
        await faults.isolate(cluster, cluster.leader, 5)
        await asyncio.sleep(10)

    overview = await cluster.read_overview()

    assert "frequent-elections" in {problem.Reason for problem in overview.Problems}


@pytest.mark.slow
@simulated(workers=1)
async def test_manager_that_missed_a_promotion_follows_the_promoted_node(cluster):
    absent, promoted = cluster["m3"], cluster["w1"]
    await asyncio.sleep(2)
    absent.power_off()
    await cluster.update_node(promoted, Role="manager")
    assert await wait_until(lambda: cluster.count_voters() == 4, 30)
    while cluster.leader is not promoted:
        await faults.kill_manager(cluster, cluster.leader, 0)
        await asyncio.sleep(10)
    await write_config(cluster, "missed")

    absent.power_on()
    await asyncio.sleep(15)

    assert await list_configs(cluster, absent) == ["missed"]


@simulated(managers=1, workers=1)
async def test_joining_manager_waits_for_an_earlier_change_of_membership(cluster):
    leader, promoted, failures = cluster["m1"], cluster["w1"], []
    promoted.on_failure = lambda _machine, failure: failures.append(failure)
    await cluster.update_node(promoted, Role="manager")
    assert await wait_until(lambda: promoted.manager, 5, step_s=0.01)
    await asyncio.sleep(0.9)

    await faults.break_disk(DiskState.HUNG, cluster, leader, 15)

    assert await wait_until(lambda: cluster.count_voters() == 2, 20)
    assert failures == []


@simulated(managers=1, workers=1)
async def test_promotion_is_completed_after_a_power_cut_between_its_log_and_its_join(cluster):
    promoted = cluster["w1"]
    await cluster.update_node(promoted, Role="manager")
    assert await wait_until((promoted.data_root / "swarm/raft.db").exists, 5, step_s=0.0001)

    await faults.cut_power(cluster, promoted, 1)

    assert await wait_until(lambda: cluster.count_voters() == 2, 30)
    assert promoted in cluster.list_managers()


@pytest.mark.slow_cases
@pytest.mark.parametrize("has_restart", [False, True])
@simulated()
async def test_manager_that_could_not_store_its_demotion_is_promoted_again(cluster, has_restart):
    demoted = list_followers(cluster)[0]
    demoted.disk.set_state(DiskState.FULL)
    await cluster.update_node(demoted, Role="worker")
    steps = cluster.world.trace.steps
    assert await wait_until(lambda: any(s.event == "certificate.not_renewed" for s in steps), 9)
    await cluster.update_node(demoted, Role="manager")
    await asyncio.sleep(2)

    if has_restart:
        demoted.power_off()
    demoted.disk.set_state(DiskState.FINE)
    if has_restart:
        demoted.power_on()

    assert await wait_until(lambda: cluster.count_voters() == 3, 60)
    assert demoted in cluster.list_managers()


@simulated(1, 1, spec={"Raft": {"SnapshotInterval": 10, "LogEntriesForSlowFollowers": 2}})
async def test_joining_manager_recovers_from_a_failed_write_of_its_snapshot(cluster):
    promoted, steps = cluster["w1"], cluster.world.trace.steps
    for number in range(30):
        await write_config(cluster, f"config-{number}")
    await cluster.update_node(promoted, Role="manager")
    assert await wait_until(
        lambda: any((s.actor, s.event) == ("w1/manager", "raft.role") for s in steps), 5, 0.001
    )
    await asyncio.sleep(0.01)

    await faults.break_disk(DiskState.FULL, cluster, promoted, 0.5)

    assert await wait_until(lambda: cluster.count_voters() == 2, 30)
    assert any(step.event == "raft.snapshot_not_sent" for step in steps)
