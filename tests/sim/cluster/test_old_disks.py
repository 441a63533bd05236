"""Machines whose disk goes back to a snapshot."""

import asyncio

import pytest

from agent.swarm.init import init
from manager.raft.core.stalls import STALL_S
from skep.api.types.swarm import SwarmInitRequest
from tests.sim.cluster.cluster import ApiError, run_in
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.manager_steps import list_configs, list_followers, read_term, write_config
from tests.sim.cluster.old_disks import set_disk_back
from tests.sim.cluster.world import wait_until
from tests.stateful.data.steps import Files

_SHORT_LOG = {"Raft": {"SnapshotInterval": 10, "LogEntriesForSlowFollowers": 2}}


async def wait_for_configs(cluster, machine, names):
    """Wait until a manager reads these configs, and status is content."""
    for _ in range(12):
        await asyncio.sleep(5)
        if machine in cluster.list_managers() and not await list_problems(cluster):
            break
    assert sorted(await list_configs(cluster, machine)) == sorted(names)
    assert await list_problems(cluster) == {}


async def write_configs(cluster, count=5):
    names = [f"config-{number}" for number in range(count)]
    for name in names:
        await write_config(cluster, name, cluster.leader)
    await asyncio.sleep(1)
    return names


async def set_role(cluster, machine, role):
    node = await cluster.request("GET", f"/nodes/{machine.name}", via=cluster.leader)
    target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
    await cluster.request("POST", target, node["Spec"] | {"Role": role}, cluster.leader)


async def demote_and_promote(cluster, machine):
    await set_role(cluster, machine, "worker")
    assert await wait_until(lambda: not (machine.data_root / "swarm/raft.db").exists(), 30)
    await set_role(cluster, machine, "manager")
    assert await wait_until(lambda: machine in cluster.list_managers(), 30)


async def list_problems(cluster):
    try:
        overview = await cluster.read_overview(cluster.leader)
    except ApiError as error:
        return {"": str(error)}
    return {problem.Reason: problem.Message for problem in overview.Problems}


@simulated(managers=1)
async def test_machine_boots_with_the_state_and_the_volumes_of_its_snapshot(cluster):
    machine = cluster["m1"]
    await write_config(cluster, "before")
    machine.engine.volumes["data"] = Files(writes=[1])
    snapshot = DiskSnapshot(machine)

    for _ in range(2):
        await write_config(cluster, "after")
        machine.engine.volumes["data"].writes.append(2)
        snapshot.boot(machine)
        assert await wait_until(lambda: cluster.leader, 20)
        await asyncio.sleep(5)

        assert await list_configs(cluster, machine) == ["before"]
        assert machine.engine.volumes["data"].writes == [1]
        assert await cluster.read_node_state(machine) == "ready"


@pytest.mark.slow_cases
@pytest.mark.parametrize("count", [5, 30], ids=["entries", "snapshot"])
@simulated(spec=_SHORT_LOG)
async def test_follower_catches_up_without_an_election(cluster, count):
    leader, follower = cluster.leader, list_followers(cluster)[0]
    snapshot, term = DiskSnapshot(follower), read_term(leader)
    names = await write_configs(cluster, count)

    snapshot.boot(follower)

    await wait_for_configs(cluster, follower, names)
    assert (cluster.leader, read_term(leader)) == (leader, term)


@pytest.mark.slow_cases
@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@simulated(managers=2)
async def test_one_of_two_managers_catches_up(cluster, is_leader):
    machine = cluster.leader if is_leader else list_followers(cluster)[0]
    await asyncio.sleep(1)
    snapshot = DiskSnapshot(machine)
    names = await write_configs(cluster)

    snapshot.boot(machine)

    await wait_for_configs(cluster, machine, names)


@pytest.mark.slow
@simulated()
async def test_follower_that_restarts_before_it_has_caught_up_elects_no_outdated_leader(cluster):
    leader, (old, absent) = cluster.leader, list_followers(cluster)
    snapshot = DiskSnapshot(old)
    absent.power_off()
    names = await write_configs(cluster)
    snapshot.boot(old)
    log = old.log_files.log
    assert await wait_until(lambda: log.hard_state.floor.index, 20, step_s=0.0001)
    leader.power_off()
    old.power_off()
    assert log.entries[-1].index < log.hard_state.floor.index

    old.power_on()
    absent.power_on()

    assert not await wait_until(lambda: cluster.leader, 30)
    leader.power_on()
    await wait_for_configs(cluster, old, names)


@pytest.mark.slow
@simulated()
async def test_all_managers_start_from_their_snapshots(cluster):
    names = await write_configs(cluster)
    snapshots = [DiskSnapshot(machine) for machine in cluster.machines]
    await write_config(cluster, "lost")
    for machine in cluster.machines:
        machine.power_off()

    for machine, snapshot in zip(cluster.machines, snapshots, strict=True):
        snapshot.boot(machine)

    await wait_for_configs(cluster, cluster["m1"], names)


@pytest.mark.slow
@pytest.mark.parametrize("prevails", [False, True])
@simulated()
async def test_manager_with_changes_that_the_majority_has_lost_keeps_them_and_is_named(
    cluster, prevails
):
    *old, newer = cluster.machines
    await asyncio.sleep(1)
    snapshots = [DiskSnapshot(machine) for machine in old]
    names = await write_configs(cluster)
    for machine in cluster.machines:
        machine.power_off()
    entries = list(newer.log_files.log.entries)
    for machine, snapshot in zip(old, snapshots, strict=True):
        snapshot.boot(machine)
    assert await wait_until(lambda: cluster.leader, 20)

    newer.power_on()
    await asyncio.sleep(40)

    assert newer.log_files.log.entries == entries
    assert "other committed changes" in (await list_problems(cluster))["manager-stopped"]
    if prevails:
        request = SwarmInitRequest(ForceNewCluster=True)
        await run_in(newer.daemon.process, init(newer.daemon.env, request))
        assert await wait_until(lambda: cluster.list_managers() == [newer], 60)
    for machine in old if prevails else [newer]:
        await demote_and_promote(cluster, machine)
    await wait_for_configs(cluster, newer, names if prevails else [])


@pytest.mark.slow
@simulated(managers=1, workers=2)
async def test_former_only_manager_follows_the_cluster_that_has_grown(cluster):
    first = cluster["m1"]
    await asyncio.sleep(2)  # certificates are dated in seconds
    snapshot = DiskSnapshot(first)
    for name in ("w1", "w2"):
        await cluster.update_node(cluster[name], Role="manager")
    assert await wait_until(lambda: cluster.count_voters() == 3, 60)
    names = await write_configs(cluster)

    snapshot.boot(first)

    await wait_for_configs(cluster, first, names)
    assert cluster.count_voters() == 3


@pytest.mark.slow
@simulated(workers=1)
async def test_nodes_whose_snapshots_have_their_former_roles_take_the_present_ones(cluster):
    demoted, promoted = list_followers(cluster)[0], cluster["w1"]
    await asyncio.sleep(1)
    snapshots = {machine: DiskSnapshot(machine) for machine in (demoted, promoted)}
    await cluster.update_node(promoted, Role="manager")
    await cluster.update_node(demoted, Role="worker")
    await asyncio.sleep(20)
    names = await write_configs(cluster)

    for machine, snapshot in snapshots.items():
        snapshot.boot(machine)

    await wait_for_configs(cluster, promoted, names)
    assert (cluster.count_voters(), demoted in cluster.list_managers()) == (3, False)


@pytest.mark.slow
@simulated()
async def test_manager_whose_snapshot_has_its_former_membership_is_named_with_its_remedy(cluster):
    machine = list_followers(cluster)[0]
    await asyncio.sleep(1)
    snapshot = DiskSnapshot(machine)
    await demote_and_promote(cluster, machine)
    names = await write_configs(cluster)

    snapshot.boot(machine)
    await asyncio.sleep(30)

    assert "docker node demote" in (await list_problems(cluster))["manager-stopped"]
    await demote_and_promote(cluster, machine)
    await wait_for_configs(cluster, machine, names)
    assert cluster.count_voters() == 3


@pytest.mark.slow
@simulated()
async def test_manager_that_answers_but_applies_nothing_does_not_count_for_the_quorum(cluster):
    stalled, other = list_followers(cluster)
    applier = stalled.manager.components.consensus._applier
    applier.step = lambda: False
    names = await write_configs(cluster)
    assert await list_problems(cluster) == {}

    await asyncio.sleep(STALL_S + 1)

    message = (await list_problems(cluster))["quorum-at-risk"]
    assert f"applying no changes: {stalled.name}" in message
    node = await cluster.request("GET", f"/nodes/{stalled.name}", via=other)
    assert node["ManagerStatus"]["Reachability"] == "unreachable"
    with pytest.raises(ApiError, match="quorum"):
        await set_role(cluster, other, "worker")
    del applier.step
    await wait_for_configs(cluster, stalled, names)


@pytest.mark.slow
@simulated()
async def test_error_in_the_raft_core_restarts_the_manager(cluster, monkeypatch):
    follower, failures = list_followers(cluster)[0], []
    follower.on_failure = lambda _machine, failure: failures.append(failure)
    process, raft = follower.manager.process, follower.manager.components.consensus._raft
    monkeypatch.setattr(cluster.world, "fail", lambda *_: None)  # the error is expected
    monkeypatch.setattr(raft, "_dispatch", lambda _message: 1 / 0)

    assert await wait_until(lambda: not process.is_alive, 1, step_s=0.1)

    assert failures == ["division by zero"]
    await wait_for_configs(cluster, follower, await write_configs(cluster))


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_worker_keeps_the_data_of_a_service_that_the_only_manager_has_forgotten(cluster):
    manager, worker = cluster.machines
    await asyncio.sleep(1)
    snapshot = DiskSnapshot(manager)
    mounts = [{"Type": "volume", "Source": "rows", "Target": "/data"}]
    template = {
        "ContainerSpec": {"Image": "db:1", "Mounts": mounts},
        "Placement": {"Constraints": ["node.role==worker"]},
    }
    await cluster.request("POST", "/services/create", {"Name": "db", "TaskTemplate": template})
    assert await wait_until(worker.engine.list_running, 20)
    worker.engine.volumes["rows"].writes.append(1)

    snapshot.boot(manager)

    assert await wait_until(lambda: not worker.engine.containers, 60)
    await asyncio.sleep(600)
    assert worker.engine.volumes["rows"].writes == [1]


@pytest.mark.slow_cases
@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
@simulated()
async def test_fault_sets_a_manager_back_and_ends_once_it_has_caught_up(cluster, is_leader):
    machine = cluster.leader if is_leader else list_followers(cluster)[0]
    fault = asyncio.create_task(set_disk_back(cluster, machine, 10))
    names = await write_configs(cluster)

    await fault

    assert any(step.event == "sets the disk back" for step in cluster.world.trace.steps)
    await wait_for_configs(cluster, machine, names)
