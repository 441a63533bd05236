"""Copies of a machine's disk that boot beside it, and machines that only change their address."""

import asyncio
import shutil

import pytest
from msgspec.structs import replace

from agent.swarm.core.node_state import AddressSources
from agent.swarm.join import join
from agent.swarm.leave import leave
from skep.api.types.swarm import SwarmJoinRequest
from skep.api.types.tasks import TaskState
from tests.sim.cluster.clones import CloneMachine, boot_clone, list_findings
from tests.sim.cluster.cluster import run_in
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.faults import FAULTS, cut_links
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.manager_steps import list_followers, read_term, write_config
from tests.sim.cluster.world import wait_until

SLOW_RAFT = {"Raft": {"ElectionTick": 25, "HeartbeatTick": 5}}


async def start_service(cluster, machine, image="app:1"):
    template = {
        "ContainerSpec": {"Image": image},
        "Placement": {"Constraints": [f"node.id=={machine.node.node_id}"]},
    }
    await cluster.request("POST", "/services/create", {"Name": "app", "TaskTemplate": template})


async def run_service(cluster, machine):
    await start_service(cluster, machine)
    assert await wait_until(machine.engine.list_running, 20)
    return machine.engine.list_running()


async def read_clones(cluster):
    return [finding.Message for finding in await list_findings(cluster, "node-cloned")]


async def read_node(cluster, node_id):
    return await cluster.request("GET", f"/nodes/{node_id}", via=cluster.leader)


async def refuse_clone(cluster, machine):
    clone = boot_clone(cluster, machine)
    assert await wait_until(lambda: clone.refusal, 15)
    return clone


@pytest.mark.parametrize(
    "role", ["worker", *(pytest.param(r, marks=pytest.mark.slow) for r in ("follower", "leader"))]
)
@simulated(workers=1, spec=SLOW_RAFT)
async def test_clone_is_refused_and_named_while_the_original_works_on(cluster, role):
    leader = cluster.leader
    machine = {"worker": cluster["w1"], "follower": list_followers(cluster)[0]}.get(role, leader)
    containers, term = await run_service(cluster, machine), read_term(leader)
    before = await read_node(cluster, machine.name)

    clone = await refuse_clone(cluster, machine)

    assert f"the node {machine.name}, which runs at {machine.address}" in clone.refusal
    await asyncio.sleep(1)
    (message,) = await read_clones(cluster)
    assert f"it runs at {machine.address}, and {clone.name} at {clone.address}" in message
    await run_in(clone.daemon.process, leave(clone.daemon.env, force=True))
    await asyncio.sleep(3)
    assert (await cluster.read_overview()).Problems == []
    assert await read_node(cluster, machine.name) == before
    assert (machine.engine.list_running(), read_term(leader)) == (containers, term)


@simulated(managers=1)
async def test_clone_of_the_only_manager_starts_no_cluster_of_its_own(cluster):
    await run_service(cluster, cluster["m1"])

    clone = await refuse_clone(cluster, cluster["m1"])

    assert clone.manager is None
    assert len(await read_clones(cluster)) == 1


@simulated(managers=1, workers=1)
async def test_clone_does_not_start_a_task_that_was_pending_when_the_disk_was_copied(cluster):
    machine = cluster["w1"]
    await start_service(cluster, machine)
    assert await wait_until(lambda: machine.task_records.tasks, 10, step_s=0.001)
    (record,) = machine.task_records.tasks.values()
    assert record.status.State < TaskState.RUNNING
    clone = CloneMachine(cluster, DiskSnapshot(machine))
    cluster.world.network.cuts.append((clone.address, cluster["m1"].address))

    clone.power_on()
    await asyncio.sleep(30)

    assert (len(machine.engine.list_running()), clone.engine.list_running()) == (1, [])


@pytest.mark.slow
@simulated(workers=1, spec=SLOW_RAFT)
async def test_clone_stays_refused_through_elections_and_reboots_of_both_machines(cluster):
    machine = cluster["w1"]
    await run_service(cluster, machine)
    clone = await refuse_clone(cluster, machine)

    old_leader = cluster.leader
    old_leader.power_off()
    assert await wait_until(lambda: cluster.leader, 20)
    await asyncio.sleep(1)
    assert len(await read_clones(cluster)) == 1
    machine.power_off()
    await FAULTS["power cut"](cluster, clone, 1)
    await asyncio.sleep(90)
    assert clone.refusal
    assert len(await read_clones(cluster)) == 1

    machine.power_on()
    assert await wait_until(machine.engine.list_running, 30)
    clone.power_off()
    await asyncio.sleep(65)
    assert await read_clones(cluster) == []


@pytest.mark.slow
@simulated(workers=1, spec=SLOW_RAFT)
async def test_clone_that_reaches_a_new_leader_first_waits_for_the_original(cluster):
    machine = cluster["w1"]
    await run_service(cluster, machine)
    machine.daemon.process.freeze()
    await FAULTS["kill manager"](cluster, cluster.leader, 0)

    clone = boot_clone(cluster, machine)
    await asyncio.sleep(12)
    machine.daemon.process.thaw()

    assert await wait_until(lambda: clone.refusal, 20)


@simulated(managers=1, workers=1)
async def test_clone_is_refused_while_the_original_serves_without_its_daemon(cluster):
    machine = cluster["w1"]
    await run_service(cluster, machine)
    machine.daemon.process.kill()
    await asyncio.sleep(30)

    await refuse_clone(cluster, machine)


@pytest.mark.slow_cases
@pytest.mark.parametrize("name", ["w1", "m2"])
@simulated(workers=1, spec=SLOW_RAFT)
async def test_original_that_returns_after_its_copy_has_taken_over_is_refused(cluster, name):
    machine, node_id = cluster[name], cluster[name].node.node_id
    await run_service(cluster, machine)
    machine.power_off()
    copy = boot_clone(cluster, machine, is_forbidden=False)
    assert await wait_until(copy.engine.list_running, 15)
    manager = machine.manager

    machine.power_on()

    assert await wait_until(lambda: machine.daemon.membership.clone, 15)
    assert (machine.engine.list_running(), machine.manager) == ([], manager)
    assert (await read_node(cluster, node_id))["Status"]["Addr"] == copy.address
    (message,) = await read_clones(cluster)
    assert "That machine was this node before, so its data may be newer" in message


@pytest.mark.slow_cases
@pytest.mark.parametrize("name", ["w1", "m2"])
@simulated(workers=1, spec=SLOW_RAFT)
async def test_copy_without_the_fixed_address_does_not_replace_an_original_that_is_off(
    cluster, name
):
    machine = cluster[name]
    await run_service(cluster, machine)
    await machine.daemon.env.file.save(replace(machine.node.state, sources=AddressSources()))
    machine.power_off()

    copy = boot_clone(cluster, machine)  # the run fails if it starts a task or a manager
    await asyncio.sleep(60)
    assert f"no longer has the node's address {machine.address}" in copy.node.error_message
    machine.power_on()

    assert await wait_until(machine.engine.list_running, 20)
    assert await wait_until(lambda: copy.refusal, 20)
    (message,) = await read_clones(cluster)
    assert f"it runs at {machine.address}, and {copy.name} at {copy.address}" in message


@pytest.mark.slow_cases
@pytest.mark.parametrize(("absence_s", "is_original_refused"), [(0, False), (120, True)])
@simulated(managers=1, spec=SLOW_RAFT)
async def test_two_copies_of_the_only_manager_find_each_other_and_one_stops(
    cluster, absence_s, is_original_refused
):
    machine = cluster["m1"]
    await run_service(cluster, machine)
    machine.power_off()
    copy = boot_clone(cluster, machine, is_forbidden=False)
    assert await wait_until(copy.engine.list_running, 30)
    await asyncio.sleep(absence_s)

    machine.power_on()
    await asyncio.sleep(100)

    refused, kept = (machine, copy) if is_original_refused else (copy, machine)
    assert refused.daemon.membership.clone
    assert (refused.engine.list_running(), refused.manager.is_serving) == ([], False)
    assert kept.engine.list_running()
    cluster.machines = [kept]
    assert len(await read_clones(cluster)) == 1


@simulated(managers=1, workers=1)
async def test_join_with_a_token_makes_a_clone_a_new_node(cluster):
    machine = cluster["w1"]
    containers = await run_service(cluster, machine)
    clone = await refuse_clone(cluster, machine)
    request = SwarmJoinRequest(
        ListenAddr="0.0.0.0:2377",
        RemoteAddrs=[f"{cluster['m1'].address}:2377"],
        JoinToken=(await cluster.request("GET", "/swarm"))["JoinTokens"]["Worker"],
    )

    await run_in(clone.daemon.process, join(clone.daemon.env, request))
    await asyncio.sleep(10)

    nodes = await cluster.request("GET", "/nodes")
    assert [node["Status"]["State"] for node in nodes] == ["ready"] * 3
    assert clone.node.node_id != machine.node.node_id
    assert machine.engine.list_running() == containers
    assert await read_clones(cluster) == []


@simulated(managers=1, workers=1)
async def test_refused_machine_becomes_the_node_once_its_refusal_is_deleted(cluster):
    machine = cluster["w1"]
    await run_service(cluster, machine)
    clone = await refuse_clone(cluster, machine)
    clone.is_forbidden = False

    machine.power_off()
    (clone.data_root / "swarm/clone").unlink()
    await FAULTS["restart daemon"](cluster, clone, 0)

    assert await wait_until(clone.engine.list_running, 20)
    assert await read_clones(cluster) == []


@pytest.mark.slow_cases
@pytest.mark.parametrize("has_moved", [False, True], ids=["same address", "new address"])
@pytest.mark.parametrize(("managers", "name"), [(1, "m1"), (2, "m2"), (3, "m2"), (1, "w1")])
def test_rebooted_machine_returns_within_seconds(managers, name, has_moved):
    @simulated(managers, workers=1)
    async def scenario(cluster):
        machine = cluster[name]
        machine.power_off()
        await asyncio.sleep(5)

        if has_moved:
            machine = boot_clone(cluster, machine, is_forbidden=False)
        else:
            machine.power_on()

        limit_s = 10 if managers < 3 and name != "w1" else 7  # these must first elect a leader
        assert await wait_until(lambda: machine.node and machine.node.status.has_session, limit_s)

    scenario()


@pytest.mark.slow
@simulated(workers=2, spec=SLOW_RAFT)
async def test_machines_that_swap_their_addresses_in_a_power_cut_of_all_return(cluster):
    one, other = cluster["w1"], cluster["w2"]
    ids = one.node.node_id, other.node.node_id
    for machine in cluster.machines:
        machine.power_off()
    snapshots = DiskSnapshot(one), DiskSnapshot(other)
    snapshots[0].write_to(other)
    snapshots[1].write_to(one)

    for machine in cluster.machines:
        machine.power_on()
    await asyncio.sleep(30)

    statuses = [(await read_node(cluster, node_id))["Status"] for node_id in ids]
    assert [(s["State"], s["Addr"]) for s in statuses] == [
        ("ready", other.address),
        ("ready", one.address),
    ]


@simulated(managers=1, workers=1)
async def test_clone_with_the_memory_of_its_original_stops_its_tasks(cluster):
    machine = cluster["w1"]
    containers = await run_service(cluster, machine)
    clone = CloneMachine(cluster, DiskSnapshot(machine), is_forbidden=False)
    shutil.copy(machine.exec_root / "boot", clone.exec_root)
    for container in clone.engine.containers.values():
        container.is_running = True

    clone.power_on()

    assert await wait_until(lambda: clone.refusal, 10)
    assert (machine.engine.list_running(), clone.engine.list_running()) == (containers, [])


@pytest.mark.slow
@simulated(spec=SLOW_RAFT)
async def test_manager_of_a_clone_that_booted_without_a_network_takes_over_no_address(cluster):
    leader, machine = cluster.leader, list_followers(cluster)[0]
    before, term = await read_node(cluster, machine.name), read_term(leader)
    clone = boot_clone(cluster, machine, is_forbidden=False)
    log = clone.log_files.log
    entries = list(log.entries)
    await cut_links(cluster, [(clone, other) for other in cluster.machines], 15)
    assert clone.manager.is_serving

    await write_config(cluster, "later", leader)
    assert await wait_until(lambda: clone.refusal, 30)

    assert (log.entries, clone.manager.is_serving) == (entries, False)
    assert (await read_node(cluster, machine.name), read_term(leader)) == (before, term)
