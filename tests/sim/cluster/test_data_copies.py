"""A deploy fills new volumes once, and nothing uses the copy before it is cleaned."""

import asyncio
from contextlib import suppress

import pytest

from skep.api.types.data.volume_steps import STAGING_PREFIX
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.data_copies import CLEANED, FILES, ROWS, CopiedStack, build_services
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.world import World, wait_until

pytestmark = pytest.mark.slow

RUNNING = ["pr_db", "pr_web", "pr_worker"]


async def list_claims(cluster):
    claims = await cluster.request("GET", "/cluster/claims")
    return sorted(claim["Name"] for claim in claims if claim["Name"].startswith("pr_"))


@pytest.mark.parametrize("node", ["m1", "w1"])
@simulated(1, 1)
async def test_copy_is_made_and_cleaned_once_and_leaves_the_source_alone(cluster, node):
    stack = await CopiedStack(cluster).install(node="m1")
    source_tasks = cluster.list_running()

    assert await stack.deploy(node=node) == ""
    assert (stack.read_volumes(), stack.list_running()) == (CLEANED, RUNNING)
    stack.read_volumes()["pr_rows"].append(9)
    assert (await stack.start(node=node))["IsUnchanged"]
    assert await stack.deploy(node=node, cleaner="clean:2") == ""

    assert (stack.read_volumes()["pr_rows"], stack.cleanings) == ([1, 2, 9], ["pr_clean"])
    assert stack.read_volumes("staging_") == {"staging_rows": ROWS, "staging_files": FILES}
    assert {*source_tasks} <= {*cluster.list_running()}
    assert stack.read_volumes(STAGING_PREFIX) == {}


@simulated(1)
async def test_stack_without_a_cleaning_job_waits_for_a_load_that_outlasts_the_deadline(cluster):
    stack = await CopiedStack(cluster).install()
    stack.must_clean, stack.load_s = False, 150

    assert await stack.deploy(cleaner="") == ""

    assert stack.read_volumes() == {"pr_rows": ROWS, "pr_files": FILES}


@simulated(1)
async def test_after_a_failed_cleaning_only_a_deploy_that_cleans_starts(cluster):
    stack = await CopiedStack(cluster).install()
    assert "pr_clean: a task failed" in await stack.deploy(cleaner="crashing")

    for source in ("staging", ""):
        with pytest.raises(ApiError, match="pr_files, pr_rows is not cleaned"):
            await stack.start(source, cleaner="")
    with pytest.raises(ApiError, match="is not ready"):
        await cluster.request("DELETE", "/cluster/claims/pr_rows")
    for spec in reversed(build_services("pr")):  # as `docker stack deploy` does
        await cluster.request("POST", "/services/create", spec)
    await asyncio.sleep(30)
    assert stack.list_running() == []

    assert await stack.deploy("") == ""
    assert await wait_until(lambda: stack.list_running() == RUNNING, 30)
    assert stack.read_volumes() == CLEANED


@simulated(1)
async def test_status_names_a_copy_that_stays_uncleaned(cluster):
    async def list_uncleaned():
        problems = (await cluster.read_overview()).Problems
        return sorted(problem.Name for problem in problems if problem.Reason == "uncleaned-copy")

    stack = await CopiedStack(cluster).install()

    await stack.deploy(cleaner="crashing")
    assert await list_uncleaned() == ["pr_files", "pr_rows"]
    await stack.start()
    assert await list_uncleaned() == []


@simulated(1)
async def test_cleaning_job_that_comes_after_the_copy_is_said_not_to_run(cluster):
    stack = await CopiedStack(cluster).install()
    stack.must_clean = False
    await stack.deploy(cleaner="")

    warnings = (await stack.start())["Warnings"]

    assert "pr_clean: it does not clean the copy" in " ".join(warnings)


@simulated(1)
async def test_volume_is_unfilled_while_its_dump_is_loaded(cluster):
    stack = await CopiedStack(cluster).install()
    stack.load_s = 60
    await stack.start()
    await asyncio.sleep(30)

    volumes = (await cluster.request("GET", "/services/pr_db/volumes"))["Volumes"]

    assert [volume["IsUnfilled"] for volume in volumes] == [True]


@simulated(1)
async def test_update_of_a_running_cleaning_job_does_not_count_as_its_success(cluster):
    stack = await CopiedStack(cluster).install()
    await stack.start()
    assert await wait_until(lambda: "pr_clean" in stack.list_running(), 60)
    job = await cluster.request("GET", "/services/pr_clean")

    target = f"/services/pr_clean/update?version={job['Version']['Index']}"
    await cluster.request("POST", target, job["Spec"])

    assert "the copy is not cleaned" in await stack.settle()


@simulated(1, 1)
async def test_failed_load_leaves_no_volume_and_the_next_deploy_repeats_it(cluster):
    stack = await CopiedStack(cluster).install(node="m1")
    stack.load_s, stack.load_code = 10, 1

    assert "the copy from staging has failed" in await stack.deploy(node="w1")

    assert await wait_until(lambda: not stack.read_volumes(STAGING_PREFIX), 30)
    assert (stack.read_volumes(), await list_claims(cluster)) == ({}, [])
    stack.load_code = 0
    assert await stack.deploy(node="m1") == ""
    assert stack.read_volumes() == CLEANED


@pytest.mark.parametrize(("use", "reason"), [("shared", ""), ("", "have changed during each")])
@simulated(1)
async def test_only_independent_files_may_change_during_their_copy(cluster, use, reason):
    stack = await CopiedStack(cluster).install(use=use)

    await stack.start(use=use)
    for number in range(40):
        stack.read_volumes("staging_")["staging_files"].append(number)
        await asyncio.sleep(1)

    result = await stack.settle()
    assert (reason in result, bool(result)) == (True, bool(reason))


@simulated(1, 1)
async def test_recovery_of_a_lost_copy_suggests_a_new_one(cluster):
    stack = await CopiedStack(cluster).install(node="m1")
    await stack.deploy(node="w1")
    cluster["w1"].power_off()
    await asyncio.sleep(60)

    plan = await cluster.request("POST", "/cluster/recoveries", {"Node": "w1", "DryRun": True})

    assert "a copy of staging_rows: for a new copy, remove the stack pr" in str(plan)


@simulated(1, 3)
async def test_group_without_its_first_member_fills_a_single_database(cluster):
    await cluster.update_node(cluster["m1"], Availability="drain")
    stack = await CopiedStack(cluster).install(is_group=True)
    await cluster.update_node(cluster["m1"], Availability="active")
    await cluster.request(
        "POST", "/cluster/volume-moves", {"Volumes": ["staging_files"], "Node": "m1"}
    )
    await asyncio.sleep(30)
    next(m for m in cluster.machines if "staging_rows" in m.engine.volumes).power_off()
    await asyncio.sleep(60)

    assert await stack.deploy() == ""

    assert stack.read_volumes() == CLEANED


@pytest.mark.parametrize("delay_s", range(1, 20, 2))
@pytest.mark.parametrize("action", ["abort", "replace"])
@simulated(1)
async def test_deploy_can_end_at_any_moment(cluster, action, delay_s):
    stack = await CopiedStack(cluster).install()
    await stack.start()
    await asyncio.sleep(delay_s)

    with suppress(ApiError):  # a job runs, or a node installs the copy
        if action == "abort":
            await cluster.request("POST", "/stacks/pr/rollback", {})
        else:
            await stack.start(replaces=True)
    reason = await stack.settle()

    assert (await stack.deploy() if action == "abort" else reason) == ""
    assert (stack.read_volumes(), stack.list_running()) == (CLEANED, RUNNING)


@pytest.mark.parametrize("delay_s", range(2, 18, 3))
@simulated(3)
async def test_new_leader_completes_the_copy_and_the_cleaning(cluster, delay_s):
    stack = await CopiedStack(cluster).install(node="m2")
    await stack.start(node="m3")
    await asyncio.sleep(delay_s)

    await FAULTS["kill manager"](cluster, cluster.leader, 0)

    assert await stack.settle() == ""
    assert (stack.read_volumes(), stack.cleanings) == (CLEANED, ["pr_clean"])


@pytest.mark.parametrize("seed", range(8))
def test_deploy_after_any_faults_ends_on_a_cleaned_copy(seed):
    async def run(world):
        cluster, random = await Cluster(world, 3, 0).start(), world.random
        stack = await CopiedStack(cluster).install()
        await stack.start()
        for name in random.sample(sorted(FAULTS), 3):
            await asyncio.sleep(random.uniform(0, 8))
            await FAULTS[name](cluster, random.choice(cluster.machines), random.uniform(1, 40))
        await asyncio.sleep(60)
        # A failed first deploy leaves an empty stack, which is forgotten if a fault skips days.
        if not await stack.is_forgotten():
            await stack.settle()

        assert await stack.deploy() == ""

        assert stack.read_volumes() == CLEANED
        assert await wait_until(lambda: not stack.read_volumes(STAGING_PREFIX), 120)

    World(seed).run(run)
