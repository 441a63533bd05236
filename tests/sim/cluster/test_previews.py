"""The life of a preview: its admission, its expiry, and the reuse of its name."""

import asyncio

import pytest

from manager.previews.core.countdown import renew_previews
from manager.state.core.tables import TABLES
from manager.state.queries.previews import find_preview
from tests.sim.cluster.clocks import DAY_S, SLOW_RAFT, get_store, has_offset, set_clocks
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.engine import CRASHING
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.previews import (
    EXTERNAL,
    NEIGHBOUR,
    PREVIEW,
    build_mount,
    build_request,
    build_service,
)
from tests.sim.cluster.scenarios import observe, small
from tests.sim.cluster.world import wait_until
from tests.stateful.data.steps import Files

APP, DATA = f"{PREVIEW}_app", f"{PREVIEW}_data"


def list_traces(cluster):
    """Return the stored objects that mention the preview, other than its external volume."""
    view = get_store(cluster).view()
    texts = (repr(item) for table in TABLES.values() for item in view.rows(table))
    texts = (text.replace(NEIGHBOUR, "") for text in texts if f"name='{EXTERNAL}'" not in text)
    return [text for text in texts if PREVIEW in text]


async def assert_removed(cluster, previews):
    await previews.wait_forgotten(PREVIEW)
    await asyncio.sleep(2)
    assert previews.list_volumes(PREVIEW) <= {EXTERNAL}
    assert list_traces(cluster) == []


async def list_reasons(cluster):
    return {problem.Reason for problem in (await cluster.read_overview()).Problems}


@small
async def test_expiry_deletes_its_volumes_but_no_external_one_and_no_neighbours(cluster):
    previews = observe(cluster)
    await previews.install(NEIGHBOUR, DAY_S)
    await previews.install(PREVIEW, 40)
    assert len(previews.list_volumes(PREVIEW)) == 6
    assert "no-backup" not in repr(await cluster.read_overview())

    await assert_removed(cluster, previews)

    assert previews.list_volumes(PREVIEW) == {EXTERNAL}
    assert len(previews.list_volumes(NEIGHBOUR)) == 6
    assert cluster.list_running(f"{NEIGHBOUR}_app")


@small
async def test_unchanged_deploy_renews_the_time(cluster):
    previews = observe(cluster)
    await previews.install(PREVIEW, 40)

    assert (await previews.deploy(PREVIEW, 60))["IsUnchanged"]

    assert not await wait_until(lambda: not cluster.list_running(APP), 59)
    assert await wait_until(lambda: not cluster.list_running(APP), 10)


@small
async def test_restored_cluster_renews_its_previews(cluster):
    previews, store = observe(cluster), get_store(cluster)
    await previews.install(PREVIEW, 40)

    await store.update(renew_previews)

    assert not await wait_until(lambda: not cluster.list_running(APP), 39)


@pytest.mark.slow
@small
async def test_failed_first_deploy_expires(cluster):
    previews = observe(cluster)
    await previews.deploy(PREVIEW, 120, Image=CRASHING)
    assert await previews.wait_deployed(PREVIEW) == "rolled_back"
    assert DATA in previews.list_volumes(PREVIEW)

    await assert_removed(cluster, previews)


@pytest.mark.slow
@small
async def test_volumes_expire_after_docker_stack_rm(cluster):
    previews = observe(cluster)
    await previews.install(PREVIEW, 60)

    for path in ("services/%_app", "services/%_slots", "services/%_agent", "secrets/%_key"):
        await cluster.request("DELETE", f"/{path.replace('%', PREVIEW)}")

    await assert_removed(cluster, previews)


@pytest.mark.slow
@small
async def test_volumes_of_a_pruned_service_expire(cluster):
    previews = observe(cluster)
    await previews.install(PREVIEW, 60)
    request = build_request(PREVIEW, 60) | {"Prune": True}
    del request["Spec"]["Services"][1:]
    plan = await cluster.request("POST", f"/stacks/{PREVIEW}/plan", request)

    await previews.send(request | {"Accept": [h["Name"] for h in plan["Hazards"] if "Name" in h]})

    await assert_removed(cluster, previews)


@pytest.mark.slow_cases
@pytest.mark.parametrize("delay_s", [0, 0.5, 30])
@small
async def test_removal_ends_a_move_and_deletes_its_copies(cluster, delay_s):
    previews = observe(cluster)
    await previews.install(PREVIEW, DAY_S)
    volume = f"{PREVIEW}_slot1"
    await cluster.request("POST", "/cluster/volume-moves", {"Volumes": [volume]})
    await asyncio.sleep(delay_s)

    await previews.remove(PREVIEW)

    await assert_removed(cluster, previews)
    assert [name for m in cluster.machines for name in m.engine.volumes] == [EXTERNAL]


@pytest.mark.slow_cases
@pytest.mark.parametrize("delay_s", [0, 2, 4])
@small
async def test_removal_ends_a_deploy_in_progress(cluster, delay_s):
    previews = observe(cluster)
    await previews.deploy(PREVIEW, DAY_S)
    await asyncio.sleep(delay_s)

    await previews.remove(PREVIEW)

    await assert_removed(cluster, previews)


@small
async def test_objects_that_another_service_uses_stay_and_are_not_inherited(cluster):
    previews = observe(cluster)
    await previews.install(PREVIEW, 40)
    template = (await cluster.request("GET", f"/services/{APP}"))["Spec"]["TaskTemplate"]
    template["ContainerSpec"]["Mounts"] = [build_mount(DATA) | {"ReadOnly": True}]
    other = build_service("other", [], {"Replicated": {"Replicas": 0}}) | {"TaskTemplate": template}
    await cluster.request("POST", "/services/create", other)

    await previews.wait_forgotten(PREVIEW)

    assert previews.list_volumes(PREVIEW) == {DATA, EXTERNAL}
    assert (await cluster.request("GET", f"/stacks/{PREVIEW}/removal"))["Objects"] == [
        f"network {PREVIEW}_default",
        f"secret {PREVIEW}_key",
        f"volume {DATA}",
        f"volume {EXTERNAL}",
    ]
    with pytest.raises(ApiError, match=r"did not create it.*left from an earlier stack"):
        await previews.deploy(PREVIEW, 40)


@small
async def test_name_is_reused_while_its_node_is_down_which_cleans_up_on_its_return(cluster):
    previews, worker = observe(cluster), cluster["w1"]
    await cluster.update_node(cluster["m1"], Availability="drain")
    request = build_request(PREVIEW, 40, Env=["LIFE=0"])
    del request["Spec"]["Services"][0]["TaskTemplate"]["ContainerSpec"]["Mounts"][1]
    await previews.send(request)
    await previews.wait_deployed(PREVIEW)
    old_cache = worker.engine.volumes[f"{PREVIEW}_cache"]
    worker.power_off()
    await previews.wait_forgotten(PREVIEW)
    await cluster.update_node(cluster["m1"], Availability="active")
    assert (await cluster.request("GET", f"/stacks/{PREVIEW}/removal"))["Nodes"] == ["w1"]
    with pytest.raises(ApiError, match="whose data may still be on w1"):
        await previews.deploy(PREVIEW, 0)

    await previews.install(PREVIEW, DAY_S)
    worker.power_on()
    await asyncio.sleep(40)

    assert [*worker.engine.volumes] == [f"{PREVIEW}_cache"]
    assert worker.engine.volumes[f"{PREVIEW}_cache"] is not old_cache
    assert len(cluster.list_running(f"{PREVIEW}_agent")) == 2
    assert not any(task["Status"].get("Err") for task in await cluster.request("GET", "/tasks"))


@pytest.mark.slow_cases
@pytest.mark.parametrize(("jump_s", "reboots"), [(3 * DAY_S, False), (240, True), (-1800, False)])
@simulated(spec=SLOW_RAFT)
async def test_jump_of_all_clocks_and_a_new_leader_leave_the_time_to_live(cluster, jump_s, reboots):
    previews = observe(cluster)
    await previews.install(PREVIEW, 150)
    for machine in cluster.machines if reboots else [cluster.leader]:
        machine.power_off()

    set_clocks(cluster.machines, jump_s)
    for machine in cluster.machines:
        if not machine.has_power:
            machine.power_on()

    assert await wait_until(lambda: has_offset(cluster, jump_s), 100)
    await asyncio.sleep(5)
    store = get_store(cluster)
    assert 0 < find_preview(store.view(), PREVIEW).expires_ns - store.now_ns() < 150e9
    assert await wait_until(lambda: DATA not in previews.list_volumes(PREVIEW), 170)


@pytest.mark.slow
@small
async def test_stuck_removal_is_a_finding_and_refuses_deploys(cluster):
    class Undeletable(dict):
        def __delitem__(self, _name):
            raise PermissionError("Operation not permitted")

    previews, engine = observe(cluster), cluster["w1"].engine
    await previews.install(PREVIEW, DAY_S)
    engine.volumes = Undeletable(engine.volumes)

    await previews.remove(PREVIEW)
    await asyncio.sleep(310)

    assert (await cluster.request("GET", "/stacks"))[0]["Environment"]["IsBeingRemoved"]
    (problem,) = (await cluster.read_overview()).Problems
    assert (problem.Name, problem.Reason) == (PREVIEW, "removal-stuck")
    assert problem.Message.endswith("w1: Operation not permitted")
    with pytest.raises(ApiError, match=r"409 .*is being removed"):
        await previews.deploy(PREVIEW, 60)
    engine.volumes = dict(engine.volumes)
    await assert_removed(cluster, previews)


@pytest.mark.slow
@small
async def test_node_rejects_an_earlier_volume_that_it_has_not_reported(cluster):
    previews = observe(cluster)
    await asyncio.sleep(5)
    for machine in cluster.machines:
        machine.engine.volumes[DATA] = Files(PREVIEW, writes=[7])

    await previews.deploy(PREVIEW, 120)

    assert await previews.wait_deployed(PREVIEW) == "rolled_back"
    await previews.wait_forgotten(PREVIEW)
    assert [machine.engine.volumes[DATA].writes for machine in cluster.machines] == [[7], [7]]


@small
async def test_volume_of_an_unknown_preview_stays_and_is_a_finding(cluster):
    engine = cluster["w1"].engine
    engine.volumes[DATA] = Files(PREVIEW, labels={"internal.skep.preview": "after-the-backup"})
    engine.volumes_changed.notify()
    await asyncio.sleep(20)

    assert "preview-unknown" in await list_reasons(cluster)
    with pytest.raises(ApiError, match="it exists on w1"):
        await observe(cluster).deploy(PREVIEW, 60)


@small
async def test_stack_becomes_an_environment_but_no_other_one_and_no_preview(cluster):
    previews = observe(cluster)
    bare = {"Spec": build_request("blog", 0)["Spec"]}
    await previews.send(bare)
    await previews.wait_deployed("blog")

    assert (await previews.send(bare | {"Environment": {"Name": "production"}}))["IsUnchanged"]

    for environment, message in [
        (None, "this deploy names none"),
        ({"Name": "Production"}, "give 'Production' another stack"),
        ({"Name": "production", "TTL": 10**12}, "never becomes a preview"),
        ({"Name": "production", "TTL": -1}, "between 1 second and 365 days"),
        ({"Name": "production", "TTL": 10**18}, "between 1 second and 365 days"),
        ({"Name": "a\nb"}, "invalid name"),
        ({"Name": ""}, "invalid name"),
    ]:
        with pytest.raises(ApiError, match=message):
            await previews.send(bare | {"Environment": environment})
    with pytest.raises(ApiError, match="404"):
        await previews.remove("blog")


@small
async def test_preview_stays_a_preview_and_has_only_plain_volumes(cluster):
    previews = observe(cluster)
    await previews.install(PREVIEW, DAY_S)
    request = build_request(PREVIEW, DAY_S)
    mount = request["Spec"]["Services"][0]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]

    with pytest.raises(ApiError, match="is a preview, and stays one"):
        await previews.deploy(PREVIEW, 0)
    for driver in ({"Name": "rexray"}, {"Options": {"o": "bind", "device": "/srv/blog"}}):
        mount["VolumeOptions"]["DriverConfig"] = driver
        with pytest.raises(ApiError, match="may hold data from before the preview"):
            await previews.send(request)


@small
async def test_recovery_only_warns_of_a_preview_without_backups(cluster):
    previews = observe(cluster)
    await cluster.update_node(cluster["m1"], Availability="drain")
    request = build_request(PREVIEW, DAY_S)
    request["Spec"]["Services"] = [build_service(APP, [build_mount(DATA, PREVIEW)])]
    await previews.send(request)
    await previews.wait_deployed(PREVIEW)
    cluster["w1"].power_off()
    await asyncio.sleep(90)

    plan = await cluster.request("POST", "/cluster/recoveries", {"Node": "w1"})

    assert (plan["Problems"], plan["Groups"]) == ([], [])
    assert f"`skep stack rm {PREVIEW}`" in plan["Warnings"][0]
