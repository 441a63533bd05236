"""The managers know the roles of a replication group's members."""

import asyncio

import pytest
from msgspec.structs import replace

from agent.executor.task_storage import TaskRecord
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskState
from skep.process.tasks import wait_forever
from tests.sim.cluster import faults
from tests.sim.cluster.cluster import ApiError
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.replication import LAG_BYTES, build_group, get_slot
from tests.sim.cluster.services import deploy


async def create_group(cluster, **fields):
    """Create `db`, and return it once slot 1 is its primary."""
    group = cluster.world.groups["db"]
    group.lagging_slots = {2, 3}
    await cluster.request("POST", "/services/create", build_group() | fields)
    await asyncio.sleep(12)
    group.lagging_slots.clear()
    await asyncio.sleep(2)
    return group


async def read_roles(cluster):
    tasks = sorted(await cluster.request("GET", "/tasks"), key=lambda task: task["Slot"])
    statuses = filter(None, (task["Status"].get("Replication") for task in tasks))
    return ["synced" if status["IsSynced"] else status["Role"] for status in statuses]


@simulated(managers=1, workers=2)
async def test_tasks_report_role_and_sync_and_heartbeats_the_lag(cluster):
    group = await create_group(cluster)
    assert await read_roles(cluster) == ["primary", "synced", "synced"]

    group.switch_over(2)
    group.lagging_slots.add(3)
    await asyncio.sleep(20)

    assert await read_roles(cluster) == ["synced", "primary", "standby"]
    reports = cluster.leader.manager.app.state.cluster_env.health()
    assert {
        get_slot(member): reports.lags.get(machine.node.node_id, {}).get(member.task_id)
        for member, machine in group.machines.items()
    } == {1: 0, 2: None, 3: LAG_BYTES}


@simulated(managers=1, workers=2)
async def test_unanswered_probe_makes_the_role_unknown_and_ends_no_task(cluster):
    group = await create_group(cluster)
    before = cluster.list_running()

    group.silent_slots = {1, 2}
    await asyncio.sleep(30)

    assert await read_roles(cluster) == ["unknown", "unknown", "synced"]
    assert cluster.list_running() == before


@pytest.mark.slow
@simulated()
async def test_role_is_unknown_without_a_daemon_and_probed_anew_after_its_restart(cluster):
    group = await create_group(cluster)

    outage = asyncio.create_task(faults.kill_daemon(cluster, group.machines[group.primary], 10))
    group.switch_over(3)
    await asyncio.sleep(9)
    assert await read_roles(cluster) == ["unknown", "synced", "primary"]

    await outage
    await asyncio.sleep(10)
    assert await read_roles(cluster) == ["synced", "synced", "primary"]


@pytest.mark.slow
@simulated()
async def test_nodes_are_sent_the_primary_also_while_its_daemon_is_away(cluster):
    ports = [{"TargetPort": 5432, "PublishedPort": 5432}]
    group = await create_group(cluster, EndpointSpec={"Ports": ports})
    first = group.primary
    other = next(m for m in cluster.machines if m is not group.machines[first])

    outage = asyncio.create_task(faults.kill_daemon(cluster, group.machines[first], 60))
    await asyncio.sleep(40)
    sent = other.plane.find_service(5432).group
    assert (len(sent.member_ids), sent.primary_id) == (3, first.task_id)

    group.switch_over(2)
    await asyncio.sleep(5)
    assert other.plane.find_service(5432).group.primary_id == group.primary.task_id != first.task_id
    await outage


@simulated(managers=1)
async def test_probe_of_another_host_and_dns_round_robin_are_refused(cluster):
    for probe in ("http://db-2:8008/", "http://localhost@db/", "http://localhost/a b", ":8008/a"):
        spec = build_group()
        spec["Labels"]["skep.replication.primary"] = probe
        with pytest.raises(ApiError, match="write http://localhost:PORT/PATH, or a shell command"):
            await cluster.request("POST", "/services/create", spec)
    spec = build_group() | {"EndpointSpec": {"Mode": "dnsrr"}}
    with pytest.raises(ApiError, match="needs the endpoint mode vip"):
        await cluster.request("POST", "/services/create", spec)


def build_stack_group(**variables):
    spec = build_group("site_db", **variables)
    spec["Labels"][NAMESPACE_LABEL] = "site"
    return spec


@pytest.mark.slow
@simulated(managers=1, workers=2)
async def test_deploy_fails_without_a_primary(cluster):
    reason = await deploy(cluster, build_stack_group(NEVER_PRIMARY=1))

    assert "no member is the primary" in reason


@pytest.mark.slow_cases
@pytest.mark.parametrize("condition", ["started", "healthy"])
@simulated(managers=1, workers=2)
async def test_dependent_starts_once_there_is_a_primary(cluster, condition):
    await cluster.request("POST", "/services/create", build_group(SYNCS_AFTER=20))
    web = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "app:1"}}}
    labels = {"skep.depends_on": f"db:{condition}"}
    await cluster.request("POST", "/services/create", web | {"Labels": labels})

    await asyncio.sleep(19)
    assert cluster.list_running("web") == []
    await asyncio.sleep(10)
    assert len(cluster.list_running("web")) == 1


@pytest.mark.slow
@simulated()
async def test_dependent_is_deployed_while_a_member_is_down(cluster):
    labels, group = {"skep.depends_on": "db:healthy"}, cluster.world.groups["site_db"]
    assert await deploy(cluster, build_stack_group(), labels=labels) == ""
    group.machines[group.primary].power_off()
    await asyncio.sleep(15)

    assert await deploy(cluster, build_stack_group(), labels=labels, VERSION=2) == ""

    assert [web.variables["VERSION"] for _, web in cluster.list_running("site_web")] == ["2"]


@pytest.mark.slow
@simulated(managers=1, workers=2)
async def test_dependent_is_updated_once_the_primary_is_new(cluster):
    group = cluster.world.groups["site_db"]
    options = {"labels": {"skep.depends_on": "db:healthy"}, "defaults": "0.6.0"}
    assert await deploy(cluster, build_stack_group(VERSION=1), **options) == ""

    change = asyncio.create_task(
        deploy(cluster, build_stack_group(VERSION=2), VERSION=2, **options)
    )
    while not any("VERSION" in web.variables for _, web in cluster.list_running("site_web")):
        assert not change.done()
        await asyncio.sleep(0.2)

    assert group.primary.variables["VERSION"] == "2"
    assert await change == ""


@simulated(managers=1, workers=2)
async def test_role_is_unknown_while_a_power_cut_makes_a_task_start_again(cluster):
    group = await create_group(cluster)
    member, machine = next((c, m) for c, m in group.machines.items() if m is not cluster.leader)
    record = (await machine.task_records.load()).tasks[member.task_id]
    machine.power_off()
    # The disk has lost the task's last state, and the container never becomes healthy again.
    status = replace(record.status, State=TaskState.READY)
    await machine.task_records.put([TaskRecord(record.task, status)], ())
    machine.engine.wait_healthy = lambda _container_id: wait_forever()

    machine.power_on()
    await asyncio.sleep(15)

    assert member.is_running
    assert (await read_roles(cluster))[get_slot(member) - 1] == "unknown"
