"""Clocks that jump, and are corrected."""

import asyncio
from datetime import timedelta

import pytest

from manager.clock.keeper import CALENDAR_LOOPS
from manager.server.tls_identity import StoreNodeLookup
from skep.api.types.deploys.stacks import DeployState
from skep.pki.certificates import load_certificate
from tests.sim.cluster import faults
from tests.sim.cluster.clocks import (
    DAY_S,
    SLOW_RAFT,
    create_cron_job,
    get_store,
    has_offset,
    set_clocks,
)
from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.shop import MIGRATION
from tests.sim.cluster.world import wait_until


def get_chain(machine):
    return machine.node.certificates.credentials.chain


def is_postdated(machine):
    start = load_certificate(get_chain(machine)).not_valid_before_utc
    return start.timestamp() > machine.now_ns() / 1e9


async def list_problems(cluster):
    return [(p.Name, p.Reason) for p in (await cluster.read_overview(cluster.leader)).Problems]


async def start_migration(cluster, duration_s):
    shop, _ = await install_shop(cluster)
    await shop.deploy(migration_s=duration_s)
    assert await wait_until(lambda: cluster.list_running(MIGRATION), 30)
    return shop


async def assert_deployed(cluster, shop):
    await wait_converged(cluster, shop)
    assert (await shop.read_revision())[1] is DeployState.DEPLOYED


@pytest.mark.slow_cases
@pytest.mark.parametrize("offset_s", [900, -3 * DAY_S])
@simulated(managers=1, workers=2)
async def test_deploy_survives_a_jump_of_the_leaders_clock(cluster, offset_s):
    shop = await start_migration(cluster, 10)

    cluster["m1"].clock_offset_s = offset_s
    await asyncio.sleep(20)
    assert has_offset(cluster, 0)
    cluster["m1"].clock_offset_s = 0

    await assert_deployed(cluster, shop)


@simulated(managers=1, workers=2)
async def test_deploy_ends_after_the_leaders_clock_was_days_ahead(cluster):
    shop, _ = await install_shop(cluster)
    cluster["m1"].clock_offset_s = 3 * DAY_S
    await shop.deploy(migration_s=1)
    await asyncio.sleep(8)

    cluster["m1"].clock_offset_s = 0

    await assert_deployed(cluster, shop)


@pytest.mark.slow
@pytest.mark.parametrize("offset_s", [3 * DAY_S, -1800])
@simulated(managers=3, spec=SLOW_RAFT)
async def test_deploy_survives_a_jump_of_all_clocks_and_its_correction(cluster, offset_s):
    shop = await start_migration(cluster, 30)

    set_clocks(cluster.machines, offset_s)
    assert await wait_until(lambda: has_offset(cluster, offset_s), 20)
    await assert_deployed(cluster, shop)
    await shop.deploy(migration_s=30)
    set_clocks(cluster.machines, 0)

    await assert_deployed(cluster, shop)
    assert has_offset(cluster, 0)
    first, *others = ([*m.manager.components.store.view().tasks] for m in cluster.machines)
    assert others == [first, first]
    assert max(task.meta.created_ns for task in first) <= cluster.world.now_ns()


@simulated(managers=1, workers=1)
async def test_status_names_the_clock_of_a_worker_that_has_booted_days_behind(cluster):
    cluster["w1"].clock_offset_s = -3 * DAY_S

    await faults.cut_power(cluster, cluster["w1"], 1)
    await asyncio.sleep(90)

    [problem] = (await cluster.read_overview()).Problems
    assert (problem.Reason, "its clock" in problem.Message) == ("node-down", True)


@simulated(managers=1, workers=2)
async def test_leader_with_a_wrong_clock_signs_nothing_and_is_the_one_finding(cluster):
    chain = get_chain(cluster["m1"])

    cluster["m1"].clock_offset_s = 80 * DAY_S
    await asyncio.sleep(40)
    await faults.kill_manager(cluster, cluster["m1"], 0)
    await asyncio.sleep(40)

    assert has_offset(cluster, 0)
    assert get_chain(cluster["m1"]) == chain
    assert await list_problems(cluster) == [("m1", "clock-offset")]
    cluster["m1"].clock_offset_s = 0
    await asyncio.sleep(10)
    assert await list_problems(cluster) == []


@pytest.mark.slow
@simulated(managers=3, workers=2, spec=SLOW_RAFT)
async def test_new_leader_that_has_booted_with_a_wrong_clock_keeps_the_cluster_time(cluster):
    leader = cluster.leader
    for follower in [m for m in cluster.list_managers() if m is not leader]:
        follower.clock_offset_s = 3 * DAY_S
        await faults.cut_power(cluster, follower, 1)
        await asyncio.sleep(15)

    await faults.restart_daemon(cluster, leader, 5)
    await asyncio.sleep(60)

    assert cluster.leader is not leader
    assert has_offset(cluster, 0)


@simulated(managers=1, workers=2)
async def test_leader_that_boots_with_a_wrong_clock_runs_no_schedule_until_it_is_right(cluster):
    count_runs = await create_cron_job(cluster, "*/10 * * * * *")
    runs, chain = count_runs(), get_chain(cluster["m1"])
    assert set(cluster["m1"].manager.components.supervisor.running) >= CALENDAR_LOOPS

    cluster["m1"].clock_offset_s = 80 * DAY_S
    await faults.cut_power(cluster, cluster["m1"], 1)
    await asyncio.sleep(60)

    assert (count_runs(), get_chain(cluster["m1"])) == (runs, chain)
    assert await list_problems(cluster) == [("m1", "clock-offset")]
    cluster["m1"].clock_offset_s = 0
    assert await wait_until(lambda: count_runs() > runs, 30)


@pytest.mark.slow
@simulated(managers=1, workers=2)
async def test_deploy_survives_a_boot_with_a_wrong_clock(cluster):
    await cluster.update_node(cluster["m1"], Availability="pause")
    shop = await start_migration(cluster, 60)
    await cluster.update_node(cluster["m1"], Availability="active")

    cluster["m1"].clock_offset_s = 3 * DAY_S
    await faults.cut_power(cluster, cluster["m1"], 1)
    await asyncio.sleep(30)
    cluster["m1"].clock_offset_s = 0

    await assert_deployed(cluster, shop)


@simulated(managers=1, spec=SLOW_RAFT)
async def test_single_node_follows_its_clock_and_keeps_its_schedule(cluster):
    count_runs = await create_cron_job(cluster, "* * * * *")

    for offset_s in (80 * DAY_S, 0):
        cluster["m1"].clock_offset_s = offset_s
        await asyncio.sleep(65)
        assert has_offset(cluster, offset_s)
        runs = count_runs()
        await asyncio.sleep(60)
        assert count_runs() == runs + 1
        assert not is_postdated(cluster["m1"])


@simulated(managers=1, workers=1)
async def test_one_worker_with_a_wrong_clock_blocks_nothing(cluster):
    cluster["w1"].clock_offset_s = 3 * DAY_S
    await asyncio.sleep(15)
    chain = get_chain(cluster["m1"])

    cluster["m1"].node.certificates.request_renewal()

    assert await wait_until(lambda: get_chain(cluster["m1"]) != chain, 5)
    await asyncio.sleep(10)
    assert await list_problems(cluster) == [("w1", "clock-offset")]


@simulated(managers=1, workers=1)
async def test_postdated_manager_certificate_does_not_promote_a_worker(cluster):
    start = load_certificate(get_chain(cluster["w1"])).not_valid_before_utc
    nodes, node_id = StoreNodeLookup(get_store(cluster)), cluster["w1"].node.node_id

    assert not nodes.is_demoted(node_id, start + timedelta(seconds=1))  # a missed promotion
    assert nodes.is_demoted(node_id, start + timedelta(days=2))
    set_clocks(cluster.machines, 3 * DAY_S)
    await asyncio.sleep(30)
    assert nodes.is_demoted(node_id, start + timedelta(days=2))


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_certificate_that_is_renewed_while_all_clocks_are_behind_survives_the_correction(
    cluster,
):
    for days in (80, 160, 1, 160):
        set_clocks(cluster.machines, days * DAY_S)
        await asyncio.sleep(70)

    assert has_offset(cluster, 160 * DAY_S)
    assert await list_problems(cluster) == []


async def lock_out_and_recover(cluster):
    """Give all nodes postdated certificates, and restart them."""
    set_clocks(cluster.machines, 80 * DAY_S)
    await asyncio.sleep(60)
    set_clocks(cluster.machines, 0)
    assert all(map(is_postdated, cluster.machines))

    await faults.cut_all_power(cluster, cluster["m1"], 1)
    await asyncio.sleep(75)

    assert not any(map(is_postdated, cluster.machines))
    assert has_offset(cluster, 0)
    assert await list_problems(cluster) == []


@simulated(managers=1, workers=1)
async def test_one_manager_replaces_certificates_that_are_not_valid_yet(cluster):
    await lock_out_and_recover(cluster)


@pytest.mark.slow
@simulated(managers=3, workers=1, spec=SLOW_RAFT)
async def test_three_managers_replace_certificates_that_are_not_valid_yet(cluster):
    await lock_out_and_recover(cluster)
