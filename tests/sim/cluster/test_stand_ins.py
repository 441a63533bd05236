"""A silent node's stateless tasks get stand-ins within seconds, and a short cut stops no task."""

import asyncio

import pytest

from manager.startup import bootstrap
from skep.api.compatibility import CompatibilityLevel
from tests.sim.cluster import faults
from tests.sim.cluster.disk import WRITEBACK_S
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.shop import DATABASE, WEB
from tests.sim.cluster.stand_in_rules import check_short_cut
from tests.sim.cluster.world import wait_until

API = "api"


async def create_api(cluster, tasks_per_node=1, labels=None, ports=(), **template):
    """Spread a service over all machines; return its tasks' ids."""
    replicas = tasks_per_node * len(cluster.machines)
    spec = {
        "Name": API,
        "Labels": labels or {},
        "EndpointSpec": {"Ports": ports},
        "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": "api:1"}, **template},
    }
    await asyncio.sleep(2)
    await cluster.request("POST", "/services/create", spec)
    assert await wait_until(lambda: len(list_running(cluster)) == replicas, 30)
    await asyncio.sleep(2)
    return list_running(cluster)


async def update_api(cluster, image, **config):
    service = await cluster.request("GET", f"/services/{API}")
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = image
    target = f"/services/{API}/update?version={service['Version']['Index']}"
    await cluster.request("POST", target, service["Spec"] | {"UpdateConfig": config})


def list_running(cluster):
    return {container.task_id for _, container in cluster.list_running(API)}


def list_images(cluster):
    return sorted(container.image for _, container in cluster.list_running(API))


async def list_stored(cluster):
    return {task["ID"] for task in await cluster.request("GET", "/tasks", via=cluster.leader)}


async def cut_until_stand_in_runs(cluster, machine):
    """Start a cut of 9 s, and return its task."""
    count = len(list_running(cluster))
    cut = asyncio.create_task(faults.isolate(cluster, machine, 9))
    assert await wait_until(lambda: len(list_running(cluster)) > count, 5)
    await asyncio.sleep(1)
    return cut


@pytest.mark.parametrize("tasks_per_node", [1, pytest.param(40, marks=pytest.mark.slow)])
@simulated(managers=1, workers=2)
async def test_stand_in_runs_within_five_seconds_and_stays(cluster, tasks_per_node):
    before = await create_api(cluster, tasks_per_node)

    cluster["w2"].power_off()

    assert await wait_until(lambda: list_running(cluster) - before, 5)
    assert await wait_until(lambda: len(list_running(cluster)) == len(before), 5)
    running = list_running(cluster)
    await asyncio.sleep(15)
    cluster["w2"].power_on()
    await asyncio.sleep(15)
    assert (list_running(cluster), await list_stored(cluster)) == (running, before | running)


@simulated()
async def test_lost_leader_gets_a_stand_in(cluster):
    await create_api(cluster)

    cluster.leader.power_off()

    assert await wait_until(lambda: len(list_running(cluster)) == 3, 6)


@pytest.mark.slow_cases
@pytest.mark.parametrize("labels", [{}, {"skep.rebalance": "auto"}])
@simulated(managers=1, workers=2)
async def test_returning_node_keeps_its_task_and_the_stand_in_is_removed(cluster, labels):
    before = await create_api(cluster, labels=labels)

    await (await cut_until_stand_in_runs(cluster, cluster["w2"]))
    await asyncio.sleep(15)

    assert (list_running(cluster), await list_stored(cluster)) == (before, before)


@simulated(managers=1, workers=2)
async def test_stand_in_stays_if_the_node_returns_from_a_quick_reboot(cluster):
    await create_api(cluster)
    await asyncio.sleep(WRITEBACK_S)  # or the node may forget that it has started its task
    cluster["w2"].power_off()
    await asyncio.sleep(6)
    running = list_running(cluster)

    cluster["w2"].power_on()
    await asyncio.sleep(20)

    assert (len(running), list_running(cluster)) == (3, running)


@simulated(managers=1, workers=2)
async def test_stand_in_is_removed_if_a_rebooted_node_starts_its_task_again(cluster):
    before = await create_api(cluster)
    cluster["w2"].task_records.lose_last_write()
    cluster["w2"].power_off()
    await asyncio.sleep(6)
    stand_ins = list_running(cluster) - before

    cluster["w2"].power_on()
    await asyncio.sleep(20)

    assert (len(stand_ins), list_running(cluster)) == (1, before)


@simulated(managers=1, workers=2)
async def test_stand_in_that_fits_nowhere_is_removed(cluster):
    before = await create_api(cluster, Placement={"MaxReplicas": 1})

    await faults.isolate(cluster, cluster["w2"], 8)
    await asyncio.sleep(10)

    assert (list_running(cluster), await list_stored(cluster)) == (before, before)


@pytest.mark.slow
@simulated(workers=1)
async def test_new_leader_keeps_the_stand_in_until_the_node_returns(cluster):
    before = await create_api(cluster)
    cut = await cut_until_stand_in_runs(cluster, cluster["w1"])
    running = list_running(cluster)

    await faults.kill_manager(cluster, cluster.leader, 0)
    await cut

    assert list_running(cluster) == running
    assert await wait_until(lambda: list_running(cluster) == before, 20)


@simulated(managers=1, workers=2)
async def test_drain_of_a_silent_node_keeps_the_stand_in(cluster):
    await create_api(cluster)
    cut = await cut_until_stand_in_runs(cluster, cluster["w2"])
    others = {c.task_id for machine, c in cluster.list_running(API) if machine.name != "w2"}

    await cluster.update_node(cluster["w2"], Availability="drain")
    await cut

    assert await wait_until(lambda: list_running(cluster) == others, 20)


@simulated(managers=1, workers=2)
async def test_stand_in_does_not_advance_an_update(cluster):
    await create_api(cluster)
    await update_api(cluster, "api:2", Parallelism=1, Delay=3600 * 10**9)
    await asyncio.sleep(10)
    before = list_running(cluster)
    *_, machine = (machine for machine, c in cluster.list_running(API) if c.image == "api:1")

    await (await cut_until_stand_in_runs(cluster, machine))

    assert list_images(cluster).count("api:2") == 1
    assert await wait_until(lambda: list_running(cluster) == before, 20)


@simulated(managers=1, workers=2)
async def test_stable_and_canary_tasks_get_stand_ins_of_their_own_version(cluster):
    labels = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "90:pause,100"}
    await create_api(cluster, labels=labels, ports=[{"TargetPort": 80}])
    await update_api(cluster, "api:2")
    await asyncio.sleep(20)
    before = list_running(cluster)

    await (await cut_until_stand_in_runs(cluster, cluster["w2"]))

    assert list_images(cluster) == ["api:1"] * 4 + ["api:2"] * 4
    assert await wait_until(lambda: list_running(cluster) == before, 20)


@pytest.mark.slow_cases
@pytest.mark.parametrize("order", ["start-first", "stop-first"])
@simulated(managers=1, workers=2)
async def test_update_replaces_both_a_task_and_its_stand_in(cluster, order):
    await create_api(cluster)
    cut = await cut_until_stand_in_runs(cluster, cluster["w2"])

    await update_api(cluster, "api:2", Parallelism=0, Order=order)
    await cut

    assert await wait_until(lambda: list_images(cluster) == ["api:2"] * 3, 30)


@pytest.mark.parametrize("service", [WEB, DATABASE])
@pytest.mark.slow
@simulated(managers=3, workers=1)
async def test_application_keeps_its_tasks_in_cuts_of_up_to_ten_seconds(cluster, service):
    _, oracle = await install_shop(cluster)

    for duration_s in (3, 4, 10):
        await check_short_cut(cluster, oracle, cluster.list_running(service)[-1][0], duration_s)


async def assert_no_stand_ins(cluster, cause):
    before = await create_api(cluster)
    fault = asyncio.create_task(cause)
    await asyncio.sleep(9)
    assert await list_stored(cluster) == before
    await fault


@simulated(managers=1, workers=2)
async def test_daemon_that_is_merely_away_gets_no_stand_in(cluster):
    await assert_no_stand_ins(cluster, faults.kill_daemon(cluster, cluster["w2"], 10))


@simulated(managers=1, workers=2)
async def test_node_that_announced_a_restart_gets_no_stand_in(cluster):
    async def reboot():
        cluster["w2"].daemon.terminate()
        await asyncio.sleep(0.1)
        cluster["w2"].power_off()

    await assert_no_stand_ins(cluster, reboot())


@simulated(managers=1, workers=2)
async def test_leader_that_is_cut_off_starts_no_stand_ins(cluster):
    await assert_no_stand_ins(cluster, faults.isolate(cluster, cluster["m1"], 10))


@simulated(managers=1, workers=2)
async def test_node_that_a_peer_reaches_gets_no_stand_in(cluster):
    link = [(cluster["m1"], cluster["w2"])]
    await assert_no_stand_ins(cluster, faults.cut_links(cluster, link, 10))


@simulated(managers=1, workers=2, spec={"Dispatcher": {"HeartbeatPeriod": 6 * 10**9}})
async def test_longer_heartbeat_period_turns_stand_ins_off(cluster):
    await assert_no_stand_ins(cluster, faults.isolate(cluster, cluster["w2"], 10))


@simulated(managers=1, workers=2)
async def test_leader_that_has_stalled_starts_no_stand_ins(cluster):
    async def stall_and_lose_node():
        cluster["w2"].power_off()
        cluster["m1"].manager.process.freeze()
        await asyncio.sleep(1.5)
        cluster["m1"].manager.process.thaw()

    await assert_no_stand_ins(cluster, stall_and_lose_node())


@pytest.fixture
def older_level(monkeypatch):
    monkeypatch.setattr(bootstrap, "NEWEST_LEVEL", CompatibilityLevel.V0_4)


@pytest.mark.usefixtures("older_level")
@simulated(managers=1, workers=2)
async def test_older_compatibility_level_has_no_stand_ins(cluster):
    await assert_no_stand_ins(cluster, faults.isolate(cluster, cluster["w2"], 10))


@pytest.mark.slow
@simulated(managers=1, workers=2, spec={"Dispatcher": {"HeartbeatPeriod": 60 * 10**9}})
async def test_deploy_after_the_heartbeat_period_shrinks_keeps_its_tasks(cluster):
    """`skep cluster upgrade` ends with this change of the period."""
    swarm = await cluster.request("GET", "/swarm")
    spec = swarm["Spec"] | {"Dispatcher": {"HeartbeatPeriod": 5 * 10**9}}
    await cluster.request("POST", f"/swarm/update?version={swarm['Version']['Index']}", spec)
    task_ids = await create_api(cluster)
    versions = [node["Version"] for node in await cluster.request("GET", "/nodes")]

    await asyncio.sleep(80)

    assert list_running(cluster) == await list_stored(cluster) == task_ids
    assert [node["Version"] for node in await cluster.request("GET", "/nodes")] == versions
