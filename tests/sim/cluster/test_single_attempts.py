"""A migration, a scheduled job or a run by hand never runs beside an earlier attempt."""

import asyncio

import pytest

from tests.sim.cluster import faults
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.shop import DATABASE, MIGRATION, Shop
from tests.sim.cluster.world import wait_until

UNKNOWN = "is unknown"


async def wait_for_attempt(cluster):
    assert await wait_until(lambda: cluster.list_running(MIGRATION), 60)
    await asyncio.sleep(2)
    ((_, container),) = cluster.list_running(MIGRATION)
    return container


async def set_availability(cluster, availability, names):
    for name in names:
        await cluster.update_node(cluster[name], Availability=availability)


async def start_migration(cluster, duration_s):
    """Install the application on the managers, and start its next migration on w1."""
    managers = [machine.name for machine in cluster.list_managers()]
    await set_availability(cluster, "pause", ["w1"])
    shop, _ = await install_shop(cluster, {Rule.ONE_MIGRATION})
    await set_availability(cluster, "active", ["w1"])
    await set_availability(cluster, "pause", managers)
    await shop.deploy(migration_s=duration_s)
    container = await wait_for_attempt(cluster)
    await set_availability(cluster, "active", managers)
    return shop, container


async def start_job(cluster, labels, **template):
    """Start a job of 100 s on w1. It has the migration's name, so that the oracle watches it."""
    Oracle(cluster, {Rule.ONE_MIGRATION})
    await set_availability(cluster, "pause", ["m1"])
    template["ContainerSpec"] = {"Image": "job:1", "Args": ["sleep", "100"]}
    spec = {"Name": MIGRATION, "Labels": labels, "Mode": {"ReplicatedJob": {}}}
    await cluster.request("POST", "/services/create", spec | {"TaskTemplate": template})
    return await wait_for_attempt(cluster)


async def wait_for_result(cluster, shop, timeout_s=100):
    """Return the final state and the reason of the last deploy."""
    async with asyncio.timeout(timeout_s):
        while not (await shop.read_revision())[1].is_final:  # noqa: ASYNC110 - polls the API
            await asyncio.sleep(2)
    revision = (await cluster.request("GET", "/stacks/shop"))["Revision"]
    return revision["State"], revision.get("Reason", "")


def list_runs(cluster, image):
    containers = (c for machine in cluster.machines for c in machine.engine.containers.values())
    return [c for c in containers if c.image == image and (c.is_running or c.exit)]


@pytest.mark.slow
@simulated(managers=3, workers=1)
async def test_deploy_waits_for_a_migration_whose_daemon_is_away_under_a_new_leader(cluster):
    shop, container = await start_migration(cluster, 50)
    away = asyncio.create_task(faults.kill_daemon(cluster, cluster["w1"], 60))
    await asyncio.sleep(20)
    await faults.kill_manager(cluster, cluster.leader, 0)
    await away

    assert await wait_for_result(cluster, shop) == ("deployed", "")
    assert list_runs(cluster, container.image) == [container]


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_migration_whose_daemon_is_away_outlasts_drain_replace_and_rollback(cluster):
    shop, container = await start_migration(cluster, 500)
    cluster["w1"].daemon.process.kill()
    await asyncio.sleep(20)

    await set_availability(cluster, "drain", ["w1"])
    await asyncio.sleep(10)
    with pytest.raises(ApiError, match="still running the job"):
        await shop.deploy(replaces=True)
    await shop.roll_back()
    await wait_for_result(cluster, shop)
    await shop.deploy()
    await asyncio.sleep(70)

    assert cluster.list_running(MIGRATION) == [(cluster["w1"], container)]
    cluster["w1"].start_daemon()
    assert await wait_for_result(cluster, shop) == ("deployed", "")


@pytest.mark.parametrize("remedy", ["return", "removal"])
@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_lost_node_stops_each_deploy_until_its_return_or_removal(cluster, remedy):
    shop, _ = await start_migration(cluster, 500)
    cut = asyncio.create_task(faults.isolate(cluster, cluster["w1"], 60))

    state, reason = await wait_for_result(cluster, shop, 25)
    assert (state, UNKNOWN in reason, "`docker node rm --force w1`" in reason) == (
        "rolled_back",
        True,
        True,
    )
    await shop.deploy()
    assert await wait_for_result(cluster, shop, 25) == (state, reason)
    if remedy == "removal":
        cluster["w1"].power_off()
        await cluster.request("DELETE", "/nodes/w1")
    await cut
    await asyncio.sleep(15)

    assert cluster.list_running(MIGRATION) == []
    assert not any("w1 is down" in p.Message for p in (await cluster.read_overview()).Problems)
    await shop.deploy()
    assert await wait_for_result(cluster, shop) == ("deployed", "")


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_removal_of_the_migrations_node_fails_the_deploy_without_a_new_attempt(cluster):
    shop, container = await start_migration(cluster, 500)

    await cluster.request("DELETE", "/nodes/w1?force=1")

    state, reason = await wait_for_result(cluster, shop, 25)
    assert (state, UNKNOWN in reason) == ("rolled_back", True)
    assert set(list_runs(cluster, container.image)) <= {container}


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_short_power_cut_fails_the_deploy_before_its_deadline(cluster):
    shop, _ = await start_migration(cluster, 500)

    cluster["w1"].power_off()
    cluster["w1"].power_on()

    state, reason = await wait_for_result(cluster, shop, 25)
    assert (state, "a task failed" in reason) == ("rolled_back", True)


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_second_first_deploy_waits_for_the_migration_of_the_removed_service(cluster):
    shop, _ = Shop(cluster), Oracle(cluster, {Rule.ONE_MIGRATION})
    await shop.create_files()
    await set_availability(cluster, "pause", ["w1"])
    await shop.deploy(migration_s=500)
    assert await wait_until(lambda: cluster.list_running(DATABASE), 30)
    await set_availability(cluster, "active", ["w1"])
    await set_availability(cluster, "pause", ["m1"])
    container = await wait_for_attempt(cluster)
    await set_availability(cluster, "active", ["m1"])
    cluster["w1"].daemon.process.kill()
    await asyncio.sleep(20)
    await shop.roll_back()
    await wait_for_result(cluster, shop)

    await shop.deploy()
    await asyncio.sleep(40)

    assert cluster.list_running(MIGRATION) == [(cluster["w1"], container)]
    cluster["w1"].start_daemon()
    assert await wait_for_result(cluster, shop) == ("deployed", "")


@pytest.mark.parametrize("overlap", ["skip", "wait"])
@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_schedule_goes_on_once_the_lost_node_of_its_run_is_removed(cluster, overlap):
    await start_job(cluster, {"skep.schedule": "*/10 * * * * *", "skep.schedule.overlap": overlap})
    await set_availability(cluster, "active", ["m1"])
    cluster["w1"].power_off()
    await asyncio.sleep(40)
    assert cluster.list_running(MIGRATION) == []
    problems = (await cluster.read_overview()).Problems
    assert [finding.Reason for finding in problems if finding.Name == MIGRATION] == ["job-unknown"]

    await cluster.request("DELETE", "/nodes/w1")

    assert await wait_until(lambda: cluster.list_running(MIGRATION), 20)


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_run_by_hand_on_a_lost_node_has_an_unknown_outcome_and_is_not_repeated(cluster):
    path = f"/services/{MIGRATION}/job-run"
    cluster["w1"].engine.end(await start_job(cluster, {}), 0)
    await asyncio.sleep(2)
    await cluster.request("POST", path)
    await wait_for_attempt(cluster)
    await set_availability(cluster, "active", ["m1"])

    cut = asyncio.create_task(faults.isolate(cluster, cluster["w1"], 40))
    await asyncio.sleep(30)

    run = await cluster.request("GET", path)
    assert (run["State"], [UNKNOWN in task["Err"] for task in run["Tasks"]]) == ("failed", [True])
    with pytest.raises(ApiError, match=UNKNOWN):
        await cluster.request("POST", path)
    await cut
    await asyncio.sleep(70)
    assert (await cluster.request("GET", path))["State"] == "complete"


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_other_jobs_move_away_from_a_lost_node(cluster):
    await start_job(cluster, {})
    await set_availability(cluster, "active", ["m1"])

    cluster["w1"].power_off()

    assert await wait_until(lambda: cluster.list_running(MIGRATION), 20)


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_attempt_finishes_on_a_node_that_no_longer_meets_its_constraints(cluster):
    placement = {"Constraints": ["node.labels.busy!=yes"]}
    container = await start_job(cluster, {"skep.schedule": "*/10 * * * * *"}, Placement=placement)
    await set_availability(cluster, "active", ["m1"])

    await cluster.update_node(cluster["w1"], Labels={"busy": "yes"})
    await asyncio.sleep(20)

    assert cluster.list_running(MIGRATION) == [(cluster["w1"], container)]


@simulated(managers=1, workers=1)
async def test_job_that_ended_before_its_daemon_saw_it_start_is_not_started_again(cluster):
    machine, starts = cluster["w1"], []

    def kill_daemon_at_start(_machine, container):
        if container.is_running:
            starts.append(container)
            cluster.world.kernel.call_later(0.5, machine.daemon.process.kill)

    await set_availability(cluster, "pause", ["m1"])
    machine.on_container_change = kill_daemon_at_start
    container = {"Image": "job:1", "Args": ["sleep", "1"], "Healthcheck": {"Test": ["CMD", "x"]}}
    spec = {"Name": "job", "Mode": {"ReplicatedJob": {}}}
    await cluster.request(
        "POST", "/services/create", spec | {"TaskTemplate": {"ContainerSpec": container}}
    )
    assert await wait_until(lambda: starts and starts[0].exit, 20)

    machine.start_daemon()
    await asyncio.sleep(10)

    run = await cluster.request("GET", "/services/job/job-run")
    assert (len(starts), run["State"]) == (1, "complete")
