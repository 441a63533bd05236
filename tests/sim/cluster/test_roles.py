"""The managers know the roles of a replication group's members."""

import asyncio

from tests.sim.cluster import faults
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.replication import LAG_BYTES, build_group, get_slot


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
        get_slot(member): reports.get_lag_bytes(machine.node.node_id, member.task_id)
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
