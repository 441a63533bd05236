"""A cluster or a machine that was off for months."""

import asyncio
import shutil

import pytest

from agent.swarm.init import init
from manager.ca.core.tokens import verify_join_token
from manager.state.queries.downtimes import list_downtimes
from protos.call import NotAllowed
from protos.skep.v1.ca_pb2 import GetUnlockKeyRequest
from skep.api.remedies import NodeFault
from skep.api.swarm_errors import AlreadyInSwarm, InvalidJoinToken
from skep.api.types.swarm import SwarmInitRequest
from skep.pki.errors import RenewalNeedsToken
from skep.process.times import DAY_NS
from skep.transport.channel import Stub
from tests.sim.cluster.clocks import DAY_S, SLOW_RAFT, create_cron_job, get_store, has_offset
from tests.sim.cluster.clones import CloneMachine
from tests.sim.cluster.cluster import run_in
from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.gallery import GALLERY, TAKEOVER, Gallery
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.long_outages import join_again, run_for_days, switch_off_cluster
from tests.sim.cluster.oracle import Oracle
from tests.sim.cluster.previews import PREVIEW
from tests.sim.cluster.scenarios import observe
from tests.sim.cluster.shop import DATABASE
from tests.sim.cluster.world import wait_until


def list_node_ids(cluster):
    return [machine.node.node_id for machine in cluster.machines]


def get_chain(machine):
    return machine.node.certificates.credentials.chain


async def list_problems(cluster):
    return (await cluster.read_overview(cluster.leader)).Problems


async def wait_for_fault(machine, fault):
    assert await wait_until(lambda: machine.node and machine.node.status.fault is fault, 90)


async def wait_until_ready(cluster, machine):
    def is_ready():
        if not (cluster.leader and machine.node and machine.node.status.has_session):
            return False
        return get_store(cluster).view().nodes.require(machine.node.node_id).status.State == "ready"

    assert await wait_until(is_ready, 90)


async def renew(machine):
    chain = get_chain(machine)
    machine.node.certificates.request_renewal()
    assert await wait_until(lambda: get_chain(machine) != chain, 30)
    await asyncio.sleep(3)


def skip_year(cluster, returning):
    for machine in cluster.machines:
        machine.power_off()
    cluster.world.skipped_ns += 365 * DAY_NS
    for machine in returning:
        machine.power_on()


def save_certificate(machine):
    """Return a function that puts the machine's present certificate and key back."""
    directory, copy = machine.data_root / "swarm/certificates", machine.data_root / "saved"
    shutil.copytree(directory, copy)
    return lambda: shutil.copytree(copy, directory, dirs_exist_ok=True)


async def fetch_unlock_key(machine, leader):
    async with machine.manager.components.open_channel(f"{leader.address}:2377") as channel:
        await Stub(channel, "skep.v1.CA").GetUnlockKey(GetUnlockKeyRequest(), timeout=5)


async def check_year_off(cluster):
    shop, _ = await install_shop(cluster)
    node_ids, [(home, _)] = list_node_ids(cluster), cluster.list_running(DATABASE)

    await switch_off_cluster(cluster, None, 1, days=365)

    await wait_converged(cluster, shop)
    assert list_node_ids(cluster) == node_ids
    assert [machine for machine, _ in cluster.list_running(DATABASE)] == [home]
    assert has_offset(cluster, 0)
    assert [p for p in await list_problems(cluster) if p.Kind in ("node", "cluster")] == []


@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_manager_and_worker_return_after_a_year(cluster):
    await check_year_off(cluster)


@pytest.mark.slow
@simulated(managers=3, workers=1, spec=SLOW_RAFT)
async def test_three_managers_return_after_a_year(cluster):
    await check_year_off(cluster)


@pytest.mark.slow
@simulated(managers=3, workers=2, spec=SLOW_RAFT)
async def test_no_node_counts_as_down_while_it_renews(cluster):
    skip_year(cluster, cluster.machines)

    for machine in cluster.machines:
        await wait_until_ready(cluster, machine)

    assert [step for step in cluster.world.trace.steps if "node.down" in str(step)] == []


@pytest.mark.slow
@simulated(managers=1, workers=2, spec=SLOW_RAFT)
async def test_leader_that_boots_a_year_ahead_of_its_nodes_believes_them(cluster):
    manager, chains = cluster["m1"], [*map(get_chain, cluster.machines)]
    manager.power_off()
    manager.clock_offset_s = 365 * DAY_S
    manager.power_on()

    await asyncio.sleep(90)

    assert not get_store(cluster).clock.is_trusted
    assert [*map(get_chain, cluster.machines)] == chains
    manager.clock_offset_s = 0
    assert await wait_until(lambda: has_offset(cluster, 0), 60)
    await wait_until_ready(cluster, manager)


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_worker_that_was_shut_down_first_returns_after_two_outages(cluster):
    manager, worker = cluster.machines
    worker.power_off()
    await asyncio.sleep(40)
    skip_year(cluster, [manager])
    await wait_until_ready(cluster, manager)

    skip_year(cluster, cluster.machines)

    await wait_until_ready(cluster, worker)


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_worker_that_alone_was_away_keeps_its_id_with_a_join_token(cluster):
    manager, worker = cluster.machines
    node_ids = list_node_ids(cluster)
    with pytest.raises(AlreadyInSwarm):
        await join_again(cluster, worker)
    worker.power_off()
    await asyncio.sleep(30)
    await run_for_days(cluster, 100)
    manager.power_off()  # a reboot does not turn the quiet months into a downtime
    manager.power_on()
    worker.power_on()

    await wait_for_fault(worker, NodeFault.EXPIRED)
    await wait_until_ready(cluster, manager)
    [problem] = [p for p in await list_problems(cluster) if p.Name == "w1"]
    for text in (problem.Message, f"{worker.node.error_message} {worker.node.remedy}"):
        assert "certificate expired at 2027-04-15 " in text
        assert "`docker swarm join-token worker`" in text
        assert "swarm leave" not in text
    await join_again(cluster, worker)

    await wait_until_ready(cluster, worker)
    assert list_node_ids(cluster) == node_ids


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_worker_token_renews_no_node_that_was_promoted_meanwhile(cluster):
    worker = cluster["w1"]
    worker.power_off()
    await asyncio.sleep(30)
    await run_for_days(cluster, 100)
    await cluster.update_node(worker, Role="manager")
    worker.power_on()
    await wait_for_fault(worker, NodeFault.EXPIRED)

    with pytest.raises(RenewalNeedsToken, match="this token is for workers"):
        await join_again(cluster, worker, "Worker")
    await join_again(cluster, worker, "Manager")

    assert await wait_until(lambda: cluster.count_voters() == 2, 60)


@pytest.mark.slow
@simulated(managers=3, spec=SLOW_RAFT)
async def test_manager_that_alone_was_away_returns_by_itself(cluster):
    away = cluster["m3"]
    away.power_off()
    await asyncio.sleep(30)
    await run_for_days(cluster, 120)

    away.power_on()

    await wait_until_ready(cluster, away)


@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_replaced_key_does_not_return(cluster):
    worker = cluster["w1"]
    put_back = save_certificate(worker)
    await renew(worker)

    skip_year(cluster, [cluster["m1"]])
    put_back()
    worker.power_on()

    await wait_for_fault(worker, NodeFault.EXPIRED)
    assert "an old copy of its disk" in worker.node.error_message


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_certificate_that_another_machine_has_received_does_not_lock_the_node_out(cluster):
    worker = cluster["w1"]
    put_back = save_certificate(worker)
    await renew(worker)
    await renew(worker)
    worker.power_off()
    put_back()
    worker.power_on()
    await wait_until_ready(cluster, worker)

    skip_year(cluster, cluster.machines)

    await wait_until_ready(cluster, worker)


@pytest.mark.slow
@simulated(managers=3, spec=SLOW_RAFT)
async def test_old_copy_of_a_managers_disk_starts_no_manager(cluster):
    snapshot = DiskSnapshot(cluster["m2"])
    await run_for_days(cluster, 100)

    clone = CloneMachine(cluster, snapshot)
    clone.power_on()

    assert await wait_until(lambda: clone.refusal, 60)


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_clone_that_renews_beside_its_original_does_not_lock_it_out(cluster):
    manager, worker = cluster.machines
    clone = CloneMachine(cluster, DiskSnapshot(worker))
    clone.power_on()
    assert await wait_until(lambda: clone.node and clone.node.certificates.credentials, 10, 0.01)
    certificates = clone.node.certificates
    certificates.request_renewal()
    assert await wait_until(lambda: certificates.credentials.chain != get_chain(worker), 10)
    assert await wait_until(lambda: clone.refusal, 60)
    clone.power_off()

    skip_year(cluster, [manager, worker])

    await wait_until_ready(cluster, worker)


@pytest.mark.slow
@simulated(managers=3, workers=1, spec=SLOW_RAFT)
async def test_removed_nodes_do_not_return_after_their_revocation_is_dropped(cluster):
    manager = cluster["m3"]
    removed = manager, cluster["w1"]
    manager_id, worker_id = (machine.node.node_id for machine in removed)
    for machine in removed:
        machine.power_off()
    await asyncio.sleep(30)
    await cluster.update_node(manager, Role="worker")
    await asyncio.sleep(10)
    await cluster.request("DELETE", f"/nodes/{manager_id}?force=1")
    skip_year(cluster, [cluster["m1"], cluster["m2"]])
    await wait_until_ready(cluster, cluster["m1"])
    await cluster.request("DELETE", f"/nodes/{worker_id}?force=1")
    [state] = get_store(cluster).view().clusters
    assert [*state.removed_nodes] == [worker_id]

    for machine in removed:
        machine.power_on()

    for machine in removed:
        await wait_for_fault(machine, NodeFault.REMOVED)
    assert len(get_store(cluster).view().nodes) == 2
    await asyncio.sleep(5)
    with pytest.raises(NotAllowed):  # although it has the root's key, and a redated certificate
        await run_in(manager.manager.process, fetch_unlock_key(manager, cluster.leader))


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_rotation_of_the_root_that_waited_for_a_worker_ends_after_a_year(cluster):
    cluster["w1"].power_off()
    swarm = await cluster.request("GET", "/swarm")
    swarm["Spec"]["CAConfig"]["ForceRotate"] = 1
    target = f"/swarm/update?version={swarm['Version']['Index']}"
    await cluster.request("POST", target, swarm["Spec"])
    await asyncio.sleep(30)

    skip_year(cluster, cluster.machines)

    await wait_until_ready(cluster, cluster["w1"])
    await asyncio.sleep(10)
    rotated = await cluster.request("GET", "/swarm")
    assert not rotated["RootRotationInProgress"]
    assert rotated["TLSInfo"] != swarm["TLSInfo"]


@pytest.mark.slow
@simulated(managers=3, spec=SLOW_RAFT)
async def test_expired_manager_becomes_the_only_one_by_force(cluster):
    survivor = cluster["m2"]
    skip_year(cluster, [survivor])
    await asyncio.sleep(20)

    request = SwarmInitRequest(ListenAddr="0.0.0.0:2377", ForceNewCluster=True)
    await run_in(survivor.daemon.process, init(survivor.daemon.env, request))

    assert await cluster.read_node_state(survivor) == "ready"
    [downtime] = list_downtimes(get_store(cluster).view())
    assert (downtime.end_ns - downtime.start_ns) // DAY_NS == 365


@simulated(managers=1, spec=SLOW_RAFT)
async def test_missed_runs_of_a_schedule_are_one_run_at_most(cluster):
    count_runs = await create_cron_job(cluster, "0 * * * *")
    runs = count_runs()

    await switch_off_cluster(cluster, None, 1, days=365)
    await asyncio.sleep(60)

    assert count_runs() - runs <= 1
    runs = count_runs()
    await run_for_days(cluster, 1)
    await asyncio.sleep(60)
    assert count_runs() > runs


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_tokens_and_keys_are_replaced_once_and_a_preview_stays(cluster):
    swarm = await cluster.request("GET", "/swarm")
    swarm["Spec"]["Labels"] = {
        "skep.join-token.ttl": "24h",
        "skep.identity.issuer": "https://a.test",
    }
    target = f"/swarm/update?version={swarm['Version']['Index']}"
    await cluster.request("POST", target, swarm["Spec"])
    await cluster.request("POST", "/cluster/wireguard/enable", {})
    network = {"Name": "secure", "Driver": "overlay", "Options": {"encrypted": ""}}
    await cluster.request("POST", "/networks/create", network)
    previews = observe(cluster)
    await previews.install(PREVIEW, DAY_S)
    await asyncio.sleep(30)
    before, volumes = get_store(cluster).view(), previews.list_volumes(PREVIEW)

    await switch_off_cluster(cluster, None, 1, days=365)
    await asyncio.sleep(90)

    after = get_store(cluster).view()
    [old], [new] = before.clusters, after.clusters
    with pytest.raises(InvalidJoinToken):
        verify_join_token(old.root.worker_token, new.root, cluster.world.now_ns())
    assert verify_join_token(new.root.worker_token, new.root, cluster.world.now_ns()) == "worker"
    assert new.network_key_clock == old.network_key_clock + 1
    for node in after.nodes:
        assert node.wireguard.public_key != before.nodes.require(node.id).wireguard.public_key
        assert not node.wireguard.is_rotating
    [signing_key] = before.signing_keys
    assert after.signing_keys.require(signing_key.id).state == "active"
    assert sorted(key.state for key in after.signing_keys) == ["active", "pending"]
    assert previews.list_volumes(PREVIEW) == volumes
    assert cluster.list_running(f"{PREVIEW}_app")
    assert await list_problems(cluster) == []


@pytest.mark.slow
@simulated(managers=1, workers=1, spec=SLOW_RAFT)
async def test_tasks_of_a_node_that_was_shut_down_first_are_not_orphaned(cluster):
    spec = {
        "Name": "agent",
        "Mode": {"Global": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "a"}},
    }
    await cluster.request("POST", "/services/create", spec)
    assert await wait_until(lambda: len(cluster.list_running("agent")) == 2, 30)
    cluster["w1"].power_off()
    await asyncio.sleep(60)

    skip_year(cluster, [cluster["m1"]])
    await asyncio.sleep(700)

    assert [step for step in cluster.world.trace.steps if "tasks.orphaned" in str(step)] == []


@pytest.mark.slow
@simulated(managers=1, workers=2, spec=SLOW_RAFT)
async def test_home_that_was_shut_down_with_its_cluster_may_be_the_last_to_return(cluster):
    await cluster.update_node(cluster["m1"], Availability="drain")
    gallery = Gallery(cluster, Oracle(cluster))
    await gallery.deploy(TAKEOVER)
    await gallery.wait_copied()
    home = gallery.home
    home.daemon.terminate(has_live_restore=False)
    assert await wait_until(lambda: not home.daemon.process.is_alive, 90)

    skip_year(cluster, [machine for machine in cluster.machines if machine is not home])
    await asyncio.sleep(150)
    home.power_on()

    assert await wait_until(lambda: cluster.list_running(GALLERY), 90)
    assert [machine for machine, _ in cluster.list_running(GALLERY)] == [home]
