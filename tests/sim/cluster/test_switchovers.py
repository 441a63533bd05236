"""Planned stops take a group's standbys first, then switch over, and never take two members."""

import asyncio

import pytest

from tests.sim.cluster import faults
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.engine import CRASHING, MISSING
from tests.sim.cluster.group_operator import NAME, SINGLE_IMAGE, build_single
from tests.sim.cluster.group_steps import NEW, OLD, build, create_operator, install
from tests.sim.cluster.harness import simulated

on_workers = simulated(managers=1, workers=3)


async def read_drain(cluster, machine):
    return await cluster.request("GET", f"/nodes/{machine.name}/drain")


async def read_errors(cluster):
    return " ".join(t["Status"].get("Err", "") for t in await cluster.request("GET", "/tasks"))


async def wait_for_single(db):
    await db.wait(lambda: db.list_images() == {1: SINGLE_IMAGE})
    await asyncio.sleep(10)


@on_workers
async def test_update_and_rollback_take_standbys_first_whatever_the_parallelism(cluster):
    at_once = {"UpdateConfig": {"Parallelism": 0}, "RollbackConfig": {"Parallelism": 0}}
    db = await install(cluster, build() | at_once)

    await db.update(build(NEW, SYNCS_AFTER=15) | at_once)
    await db.wait_for_image(NEW)
    await asyncio.sleep(3)
    assert (await db.read_update())["Message"] == "update completed"
    await db.roll_back()
    await db.wait_for_image(OLD)

    assert (db.stops, db.group.switchovers, db.group.failovers) == ([2, 3, 1, 1, 3, 2], 2, 0)


@pytest.mark.slow
@on_workers
async def test_secret_rotation_goes_by_role_and_waits_for_a_slow_member(cluster):
    secret = await cluster.request("POST", "/secrets/create", {"Name": "key", "Data": b"1"})
    spec, file = build(), {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o400}
    reference = {"SecretID": secret["ID"], "SecretName": "key", "File": file}
    spec["TaskTemplate"]["ContainerSpec"]["Secrets"] = [reference]
    db = await install(cluster, spec, primary=2)

    version = await cluster.request("POST", "/secrets/key/rotate", {"Data": b"2"})
    await db.wait(lambda: db.stops == [1])
    db.group.lagging_slots = {1}
    await asyncio.sleep(180)
    status = await cluster.request("GET", f"/secrets/{version['ID']}/rotation")
    assert [service["State"] for service in status["Services"]] == ["updating"]
    db.group.lagging_slots.clear()
    await db.wait(lambda: len(db.stops) == 3 and db.is_whole())

    assert db.stops == [1, 3, 2]


@pytest.mark.slow
@pytest.mark.parametrize("release", [build(CRASHING), build(NEW, SYNCS_AFTER=9999)])
@on_workers
async def test_failed_update_stays_at_its_first_member_even_if_another_restarts(cluster, release):
    db = await install(cluster)
    db.is_exempt = True  # a crashed container counts as stopped once its node has cleaned up

    await db.update(release)
    await asyncio.sleep(30)
    await faults.cut_power(cluster, db.get_machine(3), 90)
    await asyncio.sleep(40)
    assert (db.list_images()[1], db.list_images()[3]) == (OLD, OLD)

    await db.roll_back()
    await db.wait_for_image(OLD)
    assert {*db.stops} == {2}


@pytest.mark.slow
@pytest.mark.parametrize("slot", [2, 3], ids=["updated", "outdated"])
@on_workers
async def test_update_waits_for_a_lost_member_and_names_the_way_out(cluster, slot):
    db = await install(cluster)
    await db.update(build(NEW))
    await db.wait(lambda: db.list_images().get(2) == NEW)
    await asyncio.sleep(2)

    lost = db.get_machine(slot)
    lost.power_off()
    await asyncio.sleep(90)
    assert db.stops == [2]
    assert f"`skep node recover {lost.name}`" in (await db.read_update())["Message"]

    lost.power_on()
    await db.wait_for_image(NEW)


@pytest.mark.slow
@pytest.mark.parametrize("broken", [build(CRASHING), build(NEVER_PRIMARY=1)])
@on_workers
async def test_update_repairs_a_group_without_a_primary(cluster, broken):
    db = await create_operator(cluster)
    db.is_exempt = True
    await cluster.request("POST", "/services/create", broken)
    await asyncio.sleep(15)

    await db.update(build(NEW))
    await db.wait_for_image(NEW)
    await asyncio.sleep(10)

    assert (await db.read_update())["State"] == "completed"


@pytest.mark.slow
@on_workers
async def test_repair_reaches_a_primary_with_which_no_standby_can_sync(cluster):
    db = await install(cluster)
    db.is_exempt, db.group.lagging_slots = True, {2, 3}
    await asyncio.sleep(5)

    await db.update(build(NEW))
    await db.wait(lambda: len(db.stops) == 3)

    assert db.stops[-1] == 1


@pytest.mark.slow
@pytest.mark.parametrize(("command", "error"), [("true", "has not moved"), ("false", "code 1")])
@on_workers
async def test_probe_and_not_the_exit_code_judges_a_switchover(cluster, command, error):
    db = await install(cluster, build(command=command))
    machine = db.get_machine(1)

    await db.drain(machine)
    await asyncio.sleep(40)
    assert db.stops == []
    assert error in (await read_drain(cluster, machine))["Message"]

    await db.update(build(command="switchover; false"))
    await db.wait(lambda: db.stops == [1])


@pytest.mark.slow
@simulated(managers=3, workers=1)
async def test_new_leader_finishes_a_switchover(cluster):
    db = await install(cluster, build(command="slow switchover"))

    await db.drain(db.get_machine(1))
    await asyncio.sleep(4)
    await faults.kill_manager(cluster, cluster.leader, 0)
    await db.wait(lambda: db.stops == [1])

    assert (db.group.switchovers, db.group.failovers) == (1, 0)


@on_workers
async def test_drain_switches_over_and_completes_although_the_member_cannot_move(cluster):
    db = await install(cluster)
    machine = db.get_machine(1)
    plan = await cluster.request("GET", f"/nodes/{machine.name}/drain/plan")

    body = {"FromNodes": [machine.name], "Drain": {}}
    assert await cluster.request("POST", "/cluster/volume-moves", body) == []
    await asyncio.sleep(15)

    status = await read_drain(cluster, machine)
    assert not plan.get("Hazards")
    assert plan["Moves"][0]["Reason"].startswith("after a switchover")
    assert (status["State"], db.stops, db.primary_slot) == ("complete", [1], 2)
    assert [task["Name"] for task in status["PendingTasks"]] == [f"{NAME}.1"]


@pytest.mark.slow
@pytest.mark.parametrize("end", ["complete", "forced"])
@on_workers
async def test_second_drain_outlasts_its_deadline_unless_that_is_zero(cluster, end):
    db = await install(cluster)
    first, second = db.get_machine(2), db.get_machine(3)
    await db.drain(first)
    await db.wait(lambda: db.stops == [2])
    plan = await cluster.request("GET", f"/nodes/{second.name}/drain/plan")

    await cluster.request("POST", f"/nodes/{second.name}/drain", {"Deadline": 5 * 10**9})
    await asyncio.sleep(30)
    assert db.stops == [2]
    assert "cannot spare" in plan["Hazards"][0]["Message"]
    assert "--deadline 0" in (await read_drain(cluster, second))["Message"]

    if end == "forced":
        db.is_exempt = True
        await cluster.request("POST", f"/nodes/{second.name}/drain", {"Deadline": 0})
    else:
        await cluster.update_node(first, Availability="active")
    await asyncio.sleep(20)
    assert (db.stops, (await read_drain(cluster, second))["State"]) == ([2, 3], end)


@pytest.mark.slow
@on_workers
async def test_constraints_take_one_member_after_a_switchover(cluster):
    db = await install(cluster)

    for slot in (1, 3):
        await cluster.update_node(db.get_machine(slot), Labels={"banned": "yes"})
        await asyncio.sleep(20)

    assert (db.stops, db.primary_slot) == ([1], 2)
    assert f"waits for {NAME}.1, which cannot start" in await read_errors(cluster)


@pytest.mark.slow
@on_workers
async def test_move_of_the_primary_takes_turns_with_an_update(cluster):
    db = await install(cluster)
    await cluster.update_node(cluster["m1"], Availability="active")

    await db.update(build(NEW))
    await db.move(1)
    await db.wait(lambda: bool(cluster["m1"].engine.list_running()))
    await db.wait_for_image(NEW)

    assert (db.get_machine(1), db.group.failovers) == (cluster["m1"], 0)


@pytest.mark.slow
@pytest.mark.parametrize(("slot", "has_live_restore", "count"), [(1, 0, 1), (2, 0, 0), (1, 1, 0)])
@on_workers
async def test_only_the_shutdown_of_a_primary_switches_over(cluster, slot, has_live_restore, count):
    db = await install(cluster)

    db.get_machine(slot).daemon.terminate(has_live_restore=has_live_restore)
    await asyncio.sleep(6)

    assert (db.group.switchovers, db.primary_slot) == (count, 1 + count)
    assert len(db.list_images()) == 2 + has_live_restore


@on_workers
async def test_way_back_switches_over_to_the_slot_that_stays(cluster):
    db = await install(cluster, primary=3)

    await db.update(build_single())
    await wait_for_single(db)

    assert (db.stops[-1], db.group.switchovers) == (1, 1)
    assert (await db.read_update())["Message"] == "update completed"


@pytest.mark.slow
@on_workers
async def test_scaling_down_switches_over_first(cluster):
    db = await install(cluster, primary=3)

    await db.update(build(replicas=2))
    await asyncio.sleep(20)

    assert (db.stops, db.primary_slot) == ([3], 1)


@pytest.mark.slow
@on_workers
async def test_way_back_stops_no_member_unless_the_single_server_can_start(cluster):
    db = await install(cluster, primary=2)
    spec = build_single()
    with pytest.raises(ApiError, match="still runs as a replication group"):
        await db.update(build_single({"skep.rollout.strategy": "canary"}))

    spec["TaskTemplate"]["ContainerSpec"]["Image"] = MISSING
    await db.update(spec)
    await asyncio.sleep(30)

    assert (db.stops, db.primary_slot) == ([], 2)


@pytest.mark.slow
@pytest.mark.parametrize("slot", [1, 2, 3])
@on_workers
async def test_way_back_outlasts_a_power_cut(cluster, slot):
    db = await install(cluster, build(command="slow switchover"), primary=2)

    await db.update(build_single())
    await asyncio.sleep(6)
    await faults.cut_power(cluster, db.get_machine(slot), 60)
    assert db.stops == []

    await wait_for_single(db)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("primary", "error"), [(1, "as a group of 3 again"), (2, "was last a standby")]
)
@on_workers
async def test_single_server_does_not_follow_a_group_scaled_to_zero(cluster, primary, error):
    db = await install(cluster, primary=primary)
    db.is_exempt = True
    await db.update(build(replicas=0))
    await db.wait(lambda: not db.list_images())

    await db.update(build_single({"skep.stateful": "true"}))
    await asyncio.sleep(20)
    assert db.list_images() == {}
    assert error in await read_errors(cluster)

    await db.update(build())
    await db.wait_for_image(OLD)


@pytest.mark.slow
@pytest.mark.parametrize("group", [build(), build(NEVER_PRIMARY=1), build(CRASHING)])
@on_workers
async def test_conversion_rolls_back_whether_or_not_the_group_has_formed(cluster, group):
    db = await create_operator(cluster)
    await cluster.request("POST", "/services/create", build_single())
    await wait_for_single(db)

    await db.update(group)
    await asyncio.sleep(20)
    assert len({container.spec.name.split(".")[1] for container in db.group.machines}) == 3
    await db.roll_back()
    await wait_for_single(db)

    assert (await db.read_update())["Message"] == "rollback completed"


@pytest.mark.slow
@on_workers
async def test_single_server_runs_until_all_members_can_start(cluster):
    db = await create_operator(cluster)
    await cluster.update_node(cluster["w3"], Availability="pause")
    await cluster.request("POST", "/services/create", build_single())
    await wait_for_single(db)

    await db.update(build())
    await asyncio.sleep(20)
    assert db.list_images()[1] == SINGLE_IMAGE
    assert "which cannot start" in (await db.read_update())["Message"]

    await cluster.update_node(cluster["w3"], Availability="active")
    await db.wait_for_image(OLD)


@pytest.mark.slow
@on_workers
async def test_rollback_restores_the_password_after_the_first_standby(cluster):
    old, new = (build(image, POSTGRES_PASSWORD=image, PGDATA="/data") for image in (OLD, NEW))
    for spec in (old, new):
        spec["Labels"]["skep.database"] = "postgres"
    db = await install(cluster, old)
    await db.update(new)
    await db.wait_for_image(NEW)
    assert (db.group.password, db.stops) == (NEW, [2, 3, 1])

    await db.roll_back()
    await db.wait(lambda: db.group.password == OLD)
    assert db.list_images()[3] == NEW
    await db.wait_for_image(OLD)

    assert (db.stops[3:], db.group.switchovers, db.group.failovers) == ([1, 2, 3], 2, 0)
