"""A rotation is compared with the tasks that it replaces, and every way back is immediate."""

import asyncio

import pytest

from skep.api.errors import NoSpaceLeft
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.scenarios import set_level
from tests.sim.cluster.services import (
    build_service,
    deploy,
    is_served,
    read_update_state,
    update,
    without_outage,
)
from tests.sim.cluster.world import wait_until

GATE = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "25:pause,100"}
BLUE_GREEN = {"skep.rollout.strategy": "blue-green", "skep.rollout.steps": "100"}
UNDONE = ("update-rolled-back", "the rotation of secret key was rolled back in this service")


async def install(cluster, **options):
    """Deploy a site that needs the secret `key`; return the arguments of its next deploy."""
    await cluster.request("POST", "/secrets/create", {"Name": "key", "Data": b"first"})
    file = {"Name": "key", "UID": "0", "GID": "0", "Mode": 0o400}
    container = {"Secrets": [{"SecretName": "key", "File": file}]}
    web = {"container": container, "NEEDS_SECRET": 1, "replicas": 2, "external": ["key"]} | options
    assert await deploy(cluster, **web) == ""
    await asyncio.sleep(30)
    return web


async def start_rollout(cluster, web, **changes):
    """Deploy another release until it waits; return the running deploy."""
    deploying = asyncio.create_task(deploy(cluster, **web | changes, VERSION=2))
    await asyncio.sleep(70)
    assert (await read_rollout(cluster))["State"] in ("paused", "baking")
    return deploying


async def read_rollout(cluster):
    return await cluster.request("GET", "/services/site_web/rollout")


async def wait_for_rotation(cluster):
    """Wait as the command does; return the state and the message."""
    while True:
        (web,) = (await cluster.request("GET", "/secrets/key/rotation"))["Services"]
        if web["State"] not in ("updating", "rolling back"):
            return web["State"], web["Message"]
        await asyncio.sleep(0.5)


async def rotate(cluster, value, **fields):
    await cluster.request("POST", "/secrets/key/rotate", {"Data": value, **fields})
    return await wait_for_rotation(cluster)


async def roll_back(cluster, **fields):
    await cluster.request("POST", "/secrets/key/rollback", fields)
    return await wait_for_rotation(cluster)


async def list_problems(cluster):
    return [(p.Reason, p.Message) for p in (await cluster.read_overview()).Problems]


def list_values(cluster):
    return sorted(machine.engine.read_secret(c) for machine, c in cluster.list_running())


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("labels", "value", "cause"),
    [(GATE, b"wrong", "status 500"), (GATE, b"fatal", "exit"), (BLUE_GREEN, b"wrong", "500")],
)
@simulated(managers=1)
async def test_wrong_secret_spares_a_rollout_and_its_tasks(cluster, labels, value, cause):
    web = await install(cluster, labels=labels, OPENS_AFTER=2)
    deploying = await start_rollout(cluster, web)
    tasks, rollout = cluster.list_running(), await read_rollout(cluster)

    async with without_outage(cluster):
        state, message = await rotate(cluster, value)
        await asyncio.sleep(60)

    assert (state, cluster.list_running()) == ("rolled back", tasks)
    assert cause in message
    assert (await read_rollout(cluster))["State"] == rollout["State"]
    if labels is GATE:
        await cluster.request("POST", "/services/site_web/rollout/promote")
        await asyncio.sleep(20)
    await cluster.request("POST", "/services/site_web/rollout/complete")
    assert await deploying == ""
    await asyncio.sleep(15)
    assert list_values(cluster) == [b"first"] * 2


@pytest.mark.slow
@simulated(managers=1)
async def test_rotation_during_a_canary_waits_for_a_slow_start(cluster):
    web = await install(cluster, labels=GATE, OPENS_AFTER=50, replicas=1)
    deploying = await start_rollout(cluster, web)

    async with without_outage(cluster):
        state, _ = await rotate(cluster, b"second")

    assert (state, list_values(cluster)) == ("done", [b"second"] * 2)
    deploying.cancel()


@pytest.mark.slow
@simulated(managers=1)
async def test_rotation_fails_if_it_aborts_a_canary(cluster):
    web = await install(cluster, labels=GATE)
    needs_none = {key: value for key, value in web.items() if key != "NEEDS_SECRET"}
    assert await deploy(cluster, **needs_none | {"labels": {}}) == ""
    deploying = await start_rollout(cluster, web)

    async with without_outage(cluster):
        state, message = await rotate(cluster, b"wrong")
        reason = await deploying

    assert state == "rolled back"
    assert "status 500" in message
    assert "status 500" in reason


@pytest.mark.slow_cases
@pytest.mark.parametrize("value", [b"wrong", b"fatal"])
@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@simulated(managers=1)
async def test_failed_rotation_brings_the_working_value_back(cluster, order, value):
    await install(cluster, order=order, replicas=1)

    state, _ = await rotate(cluster, value)

    assert (state, list_values(cluster), is_served(cluster)) == ("rolled back", [b"first"], True)
    assert (await roll_back(cluster))[0] == "done"


@simulated(managers=1)
async def test_failure_that_the_update_has_tolerated_does_not_undo_the_rotation(cluster):
    await install(cluster, ports=(), replicas=3)
    await update(cluster, "site_web", UpdateConfig={"Parallelism": 1, "MaxFailureRatio": 0.5})
    await cluster.request("POST", "/secrets/key/rotate", {"Data": b"second"})
    assert await wait_until(lambda: b"second" in list_values(cluster), 30)

    engine = cluster.leader.engine
    engine.end(next(c for c in engine.list_running() if engine.read_secret(c) == b"second"), 1)
    await asyncio.sleep(90)

    assert list_values(cluster) == [b"second"] * 3


@simulated(managers=1)
async def test_status_reports_a_rotation_that_was_undone_during_another_update(cluster):
    await install(cluster, replicas=3)
    await update(cluster, "site_web", "app:2", UpdateConfig={"Parallelism": 1, "Delay": 20 * 10**9})
    await asyncio.sleep(15)

    await rotate(cluster, b"fatal")
    await asyncio.sleep(120)

    assert await read_update_state(cluster, "site_web") == "completed"
    assert list_values(cluster) == [b"first"] * 3
    assert await list_problems(cluster) == [UNDONE]


@simulated(managers=1)
async def test_status_reports_a_rotation_that_was_undone_during_a_rollout(cluster):
    deploying = await start_rollout(cluster, await install(cluster, labels=GATE))

    await rotate(cluster, b"wrong")
    during = await list_problems(cluster)
    await cluster.request("POST", "/services/site_web/rollout/promote")
    await asyncio.sleep(20)
    await cluster.request("POST", "/services/site_web/rollout/complete")
    await deploying
    await asyncio.sleep(30)

    assert during == await list_problems(cluster) == [UNDONE]
    await roll_back(cluster)
    assert await list_problems(cluster) == []


@simulated(managers=1)
async def test_aborted_canary_of_a_rotation_is_one_warning_that_outlasts_scaling(cluster):
    await install(cluster, labels=GATE)
    await rotate(cluster, b"second")

    await cluster.request("POST", "/services/site_web/rollout/abort")
    await asyncio.sleep(30)
    reasons = [reason for reason, _ in await list_problems(cluster)]
    await update(cluster, "site_web", Mode={"Replicated": {"Replicas": 3}})
    await asyncio.sleep(30)

    assert (reasons, await list_problems(cluster)) == (["rollout-aborted"], [UNDONE])


@simulated(managers=1)
async def test_status_does_not_report_a_rotation_that_a_user_has_rolled_back(cluster):
    await install(cluster)
    await rotate(cluster, b"second")

    service = await cluster.request("GET", "/services/site_web")
    path = f"/services/site_web/update?rollback=previous&version={service['Version']['Index']}"
    await cluster.request("POST", path, service["Spec"])
    await asyncio.sleep(60)

    assert (list_values(cluster), await list_problems(cluster)) == ([b"first"] * 2, [])


def reject_next_task(cluster, count=1):
    engine = cluster.leader.engine

    async def create(*_):
        nonlocal count
        count -= 1
        if not count:
            del engine.create
        raise NoSpaceLeft("no space left on device")

    engine.create = create


@pytest.mark.parametrize("change", ["image", "secret"])
@simulated(managers=1)
async def test_task_that_a_full_disk_rejects_pauses_any_update(cluster, change):
    await install(cluster, ports=(), replicas=1)
    await update(cluster, "site_web", UpdateConfig={"FailureAction": "pause"})
    reject_next_task(cluster)

    if change == "image":
        await update(cluster, "site_web", "app:2")
    else:
        await cluster.request("POST", "/secrets/key/rotate", {"Data": b"second"})
    await asyncio.sleep(60)

    assert await read_update_state(cluster, "site_web") == "paused"
    assert list_values(cluster) == [b"first" if change == "image" else b"second"]


@simulated(managers=1)
async def test_task_that_a_full_disk_rejects_undoes_no_rotation_during_a_rollout(cluster):
    deploying = await start_rollout(cluster, await install(cluster, labels=GATE, replicas=1))
    reject_next_task(cluster)

    state, _ = await rotate(cluster, b"second")

    assert (state, list_values(cluster)) == ("done", [b"second"] * 2)
    deploying.cancel()


@pytest.mark.slow_cases
@pytest.mark.parametrize(("value", "count"), [(b"wrong", 1), (b"fatal", 1), (b"fatal", 8)])
@simulated(managers=1)
async def test_wrong_secret_is_undone_after_tries_on_a_full_disk(cluster, value, count):
    deploying = await start_rollout(cluster, await install(cluster, labels=GATE, replicas=1))
    reject_next_task(cluster, count)

    await cluster.request("POST", "/secrets/key/rotate", {"Data": value})
    await asyncio.sleep(300)

    assert (list_values(cluster), await list_problems(cluster)) == ([b"first"] * 2, [UNDONE])
    assert (await wait_for_rotation(cluster))[0] == "rolled back"
    deploying.cancel()


@simulated(managers=1)
async def test_second_wrong_value_is_compared_with_the_task_that_has_stopped(cluster):
    await install(cluster, order="stop-first", replicas=1)
    await cluster.request("POST", "/secrets/key/rotate", {"Data": b"wrong"})
    await asyncio.sleep(15)

    state, _ = await rotate(cluster, b"wrong again")

    assert (state, list_values(cluster)) == ("rolled back", [b"first"])


@simulated(managers=1)
async def test_stop_first_batch_waits_for_its_first_task(cluster):
    web = await install(cluster, order="stop-first", parallelism=2)

    async with without_outage(cluster):
        assert "status 500" in await deploy(cluster, **web, STATUS=500)


@simulated(managers=1)
async def test_rollback_of_a_secret_skips_the_canary(cluster):
    await install(cluster, labels=GATE | {"skep.readiness": "listen"})
    assert (await rotate(cluster, b"wrong", SkipCanary=True))[0] == "done"
    assert list_values(cluster) == [b"wrong"] * 2

    state, _ = await roll_back(cluster)

    assert (state, list_values(cluster)) == ("done", [b"first"] * 2)


@simulated(managers=1)
async def test_rollback_of_a_secret_is_a_canary_at_an_older_level(cluster):
    await set_level(cluster, "0.5.0")
    await install(cluster, labels=GATE)
    await rotate(cluster, b"second", SkipCanary=True)

    assert (await roll_back(cluster))[0] == "paused"


@simulated(managers=1)
async def test_canary_names_its_secret_and_can_be_skipped_later(cluster):
    await install(cluster, labels=GATE)

    state, message = await rotate(cluster, b"second")

    assert state == "paused"
    assert "25 % of traffic is on a rotation of secret key: paused" in message
    assert (await rotate(cluster, b"second", SkipCanary=True))[0] == "done"
    assert list_values(cluster) == [b"second"] * 2


@pytest.mark.slow_cases
@pytest.mark.parametrize("case", ["rolling update", "own canary", "other canary"])
@simulated(managers=1)
async def test_rollback_returns_to_a_failed_value_only_on_request(cluster, case):
    web = await install(cluster, labels={} if case == "rolling update" else GATE)
    if case == "other canary":
        await start_rollout(cluster, web)
    await rotate(cluster, b"wrong")
    await rotate(cluster, b"first")

    with pytest.raises(ApiError, match="version 2 of secret key has failed in site_web"):
        await roll_back(cluster)
    response = await cluster.request("POST", "/secrets/key/rollback", {"To": 2})

    assert response["Warnings"] == ["version 2 of secret key has failed in site_web"]


@simulated(managers=1)
async def test_abort_keeps_the_canary_until_a_stable_task_serves(cluster):
    web = await install(cluster, labels=GATE, replicas=1)
    deploying = await start_rollout(cluster, web)
    machine, stable = next(
        (m, c) for m, c in cluster.list_running() if "VERSION" not in c.variables
    )
    machine.engine.end(stable, 1)
    await asyncio.sleep(2)

    async with without_outage(cluster):
        await cluster.request("POST", "/services/site_web/rollout/abort")
        await deploying
        await asyncio.sleep(30)

    assert [container.variables.get("VERSION") for _, container in cluster.list_running()] == [None]


@pytest.mark.slow_cases
@pytest.mark.parametrize("has_canary", [False, True])
@simulated(managers=1)
async def test_reload_is_compared_with_the_task_before_it(cluster, has_canary):
    web = await install(cluster, labels=GATE | {"skep.secrets.change-mode": "signal"})
    if has_canary:
        await start_rollout(cluster, web)
    tasks = cluster.list_running()

    state, _ = await rotate(cluster, b"wrong")

    assert (state, set(list_values(cluster))) == ("rolled back", {b"first"})
    assert (await rotate(cluster, b"second"))[0] == "done"
    assert cluster.list_running() == tasks


@simulated(managers=1)
async def test_rotation_is_still_judged_after_its_rollout_has_ended(cluster):
    web = await install(cluster, labels=GATE, replicas=1)
    stable = cluster.list_running()
    deploying = await start_rollout(cluster, web)
    await cluster.request("POST", "/secrets/key/rotate", {"Data": b"wrong"})
    await asyncio.sleep(5)

    async with without_outage(cluster):
        await cluster.request("POST", "/services/site_web/rollout/abort")
        await deploying
        state, _ = await wait_for_rotation(cluster)
        await asyncio.sleep(15)

    assert (state, cluster.list_running()) == ("rolled back", stable)


@pytest.mark.slow
@simulated(managers=1)
async def test_rollback_that_fails_keeps_a_rotation_that_has_succeeded(cluster):
    web = await install(cluster, replicas=1)
    needs_none = {key: value for key, value in web.items() if key != "NEEDS_SECRET"}
    assert await deploy(cluster, **needs_none) == ""
    assert (await rotate(cluster, b"wrong for the first release"))[0] == "done"
    await asyncio.sleep(15)

    await cluster.request("POST", "/stacks/site/rollback", {})
    await asyncio.sleep(60)

    assert b"first" not in list_values(cluster)


@pytest.mark.slow_cases
@pytest.mark.parametrize("labels", [{}, {"skep.depends_on": "web"}])
@pytest.mark.parametrize("end", ["stacks/site/rollback", "secrets/key/rollback"])
@simulated(managers=1)
async def test_wrong_secret_spares_the_other_services_of_a_paused_deploy(cluster, labels, end):
    def build_admin(version):
        options = {"container": web["container"], "NEEDS_SECRET": 1, "VERSION": version}
        spec = build_service("admin", labels=labels, order="start-first", **options)
        return spec | {"EndpointSpec": {"Ports": [{"TargetPort": 8000, "PublishedPort": 9000}]}}

    def list_releases():
        running = cluster.list_running()
        return {(c.variables.get("VERSION", "1"), m.engine.read_secret(c)) for m, c in running}

    web = await install(cluster, labels=GATE)
    assert await deploy(cluster, build_admin(1), defaults="0.6.0", **web) == ""
    deploying = asyncio.create_task(
        deploy(cluster, build_admin(2), defaults="0.6.0", **web, VERSION=2)
    )
    await asyncio.sleep(70)

    await cluster.request("POST", "/secrets/key/rotate", {"Data": b"wrong"})
    await asyncio.sleep(150)

    assert list_releases() == {("1", b"first"), ("2", b"first")}
    assert (await cluster.request("GET", "/stacks/site"))["Revision"]["State"] == "paused"
    await cluster.request("POST", f"/{end}", {})
    for _ in range(20):
        await asyncio.sleep(1)
        assert {value for _, value in list_releases()} == {b"first"}
    if end.startswith("stacks"):
        assert (deploying.done(), list_releases()) == (True, {("1", b"first")})
    deploying.cancel()


@simulated(managers=1)
async def test_rollback_gives_no_rejected_secret_to_a_service_without_tasks(cluster):
    def build_admin(version):
        return build_service("admin", (), replicas=0, container=web["container"], VERSION=version)

    async def read_secrets(name):
        service = await cluster.request("GET", f"/services/site_{name}")
        return [s["SecretID"] for s in service["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"]]

    web = await install(cluster, labels=GATE)
    assert await deploy(cluster, build_admin(1), defaults="0.6.0", **web) == ""
    working = await read_secrets("web")
    deploying = asyncio.create_task(
        deploy(cluster, build_admin(2), defaults="0.6.0", **web, VERSION=2)
    )
    await asyncio.sleep(70)
    await cluster.request("POST", "/secrets/key/rotate", {"Data": b"wrong"})
    await asyncio.sleep(150)

    await cluster.request("POST", "/stacks/site/rollback", {})
    await deploying

    assert await read_secrets("admin") == await read_secrets("web") == working
