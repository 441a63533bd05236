"""The leader's loop with real agents: switches, joins, removals, rotations and relays."""

import random

import pytest
from msgspec.structs import replace

from manager.state.queries.node_status import mark_down, mark_left
from manager.state.queries.wireguard import is_waiting_for_wireguard
from manager.wireguard import operations
from skep.api.errors import Unsupported
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, PathFault
from skep.api.types.networking.wireguard import WireGuardPhase as Phase
from skep.api.types.nodes import NO_ENGINE, EngineDescription
from tests.fakes.wireguard_cluster import PHASES, wireguard_cluster


def check_phases_are_adjacent(world):
    indexes = [PHASES.index(agent.phase) for agent in world.agents.values()]
    assert max(indexes) - min(indexes) <= 1
    if world.status.IsEncrypted and world.status.IsEnabled:
        assert {agent.phase for agent in world.agents.values()} == {Phase.ON}


def check_keys_are_known(world):
    for agent in world.agents.values():
        for peer in agent.peers.values():
            key = world.agents[peer.NodeID].device.keys.current
            assert key in (peer.PublicKey, peer.NextPublicKey)


def list_keys(world):
    return {agent.device.keys.current for agent in world.agents.values()}


async def disturb(world, rng):
    """Kill a daemon, bring one back, or change the leader, or do nothing."""
    agent, roll = rng.choice(list(world.agents.values())), rng.random()
    if roll < 0.05:
        await agent.kill()
    elif roll < 0.07:
        await world.change_leader()
    elif not agent.is_connected:
        await agent.connect()
    await world.step()


async def connect_all(world):
    for agent in world.agents.values():
        if not agent.is_connected:
            await agent.connect()


async def test_switch_gives_each_node_an_address_and_all_others_as_peers():
    async with wireguard_cluster() as world:
        await world.enable()

        m1, w1, w2 = world.agents.values()
        assert {a.device.config.Address for a in (m1, w1, w2)} == {
            f"251.0.0.{n}" for n in (1, 2, 3)
        }
        assert set(w1.peers) == {"m1", "w2"}
        assert w1.peers["w2"].PublicKey == w2.device.keys.current
        assert w1.peers["w2"].Endpoints == ("10.0.1.3:51820",)
        assert (w1.peers["m1"].RelaySlot, w1.peers["w2"].RelaySlot) == (1, 0)
        assert world.list_findings() == []


@pytest.mark.slow_cases
@pytest.mark.parametrize("seed", range(6))
async def test_nodes_are_at_most_one_phase_apart_through_crashes_and_changes_of_mind(seed):
    rng = random.Random(seed)
    async with wireguard_cluster() as world:
        world.on_step = lambda: check_phases_are_adjacent(world)
        for number in range(8):
            await (
                operations.disable(world.env) if number % 2 else operations.enable(world.env, None)
            )
            for _ in range(rng.randrange(60)):
                await disturb(world, rng)
        await connect_all(world)
        await world.enable()

        await operations.disable(world.env)

        await world.settle(lambda: not any(a.device.config for a in world.agents.values()))
        await world.settle(lambda: not world.status.Nodes)
        assert list_keys(world) == {""}


async def test_switch_waits_for_a_pair_that_does_not_reach_each_other_and_can_be_cancelled():
    async with wireguard_cluster() as world:
        world.agents["w1"].device.block("w2")
        await operations.enable(world.env, 4500)
        await world.idle()

        reason = (
            "host-w1 (10.0.1.2) and host-w2 (10.0.1.3) do not reach each other through WireGuard: "
            "allow UDP port 4500 to one of them, or from both to a manager"
        )
        assert (world.status.WaitingFor, world.status.IsEncrypted) == ([reason], False)
        assert {agent.phase for agent in world.agents.values()} == {Phase.PREPARING}
        assert [(f.Level, f.Message) for f in world.list_findings()][1:] == [("warning", reason)]

        await world.agents["w2"].kill()
        await operations.disable(world.env)
        await world.settle(lambda: world.agents["w1"].device.config is None)


async def test_switch_waits_for_a_node_without_the_programs():
    async with wireguard_cluster() as world:
        world.agents["w1"].device.error = Unsupported("install wireguard-go")
        await operations.enable(world.env, None)
        await world.idle()
        assert world.status.Phase is Phase.PREPARING
        assert world.status.WaitingFor == [
            "the interface of host-w1 does not work: install wireguard-go"
        ]

        world.agents["w1"].device.error = None

        await world.settle(lambda: world.status.IsEncrypted)


async def test_switch_waits_for_an_absent_daemon_whose_containers_serve():
    async with wireguard_cluster() as world:
        await world.agents["w1"].kill()
        await world.cluster.change_node("w1", lambda node: mark_down(node, is_serving=True))
        await operations.enable(world.env, None)
        await world.idle()

        assert world.status.WaitingFor == [
            "the daemon of host-w1 to connect, and to confirm the phase preparing"
        ]


async def test_node_that_is_down_delays_nothing_and_follows_when_it_returns():
    async with wireguard_cluster() as world:
        await world.agents["w1"].kill()
        await world.cluster.change_node("w1", mark_down)

        await world.enable()

        assert is_waiting_for_wireguard(world.cluster.node("w1"))
        assert [finding.Reason for finding in world.list_findings()] == ["wireguard-missed"]
        await world.agents["w1"].register()
        assert not world.status.IsEncrypted
        await world.agents["w1"].connect()
        await world.settle(lambda: world.status.IsEncrypted and world.stored("w1").is_ready)
        assert world.agents["w1"].phase is Phase.ON


async def test_new_node_is_not_ready_until_it_reaches_a_peer():
    async with wireguard_cluster() as world:
        await world.enable()
        new = await world.join("w3")
        new.device.block("m1", "w1", "w2")

        await new.register()
        assert is_waiting_for_wireguard(world.cluster.node("w3"))
        await new.connect()
        await world.idle()
        assert is_waiting_for_wireguard(world.cluster.node("w3"))
        assert {update.Phase for update in new.updates} == {Phase.ON}

        new.device.block()
        await world.settle(lambda: not is_waiting_for_wireguard(world.cluster.node("w3")))


async def test_node_whose_interface_fails_stops_its_traffic_and_gets_no_tasks():
    async with wireguard_cluster() as world:
        await world.enable()
        new = await world.join("w3")
        new.device.error = Unsupported("install wireguard-go")

        await new.connect()
        await world.idle()

        assert new.phase is Phase.ON
        assert is_waiting_for_wireguard(world.cluster.node("w3"))
        assert [problem.message for problem in new.sync.list_problems()] == ["install wireguard-go"]


async def test_downgraded_node_is_refused_and_ends_the_claim_of_encryption():
    async with wireguard_cluster() as world:
        await world.enable()
        await world.agents["w1"].kill()

        with pytest.raises(Unsupported, match="upgrade this node"):
            await world.agents["w1"].register(version=2)

        assert not world.status.IsEncrypted
        assert world.status.WaitingFor == ["an upgrade of host-w1 to Skep 0.4.0 or later"]
        assert ("wireguard-unsupported", "host-w1") in [
            (finding.Reason, finding.Name) for finding in world.list_findings()
        ]
        await world.agents["w1"].connect()
        assert world.status.IsEncrypted


async def test_manager_without_an_engine_has_no_address_and_is_not_awaited():
    async with wireguard_cluster() as world:
        await world.agents.pop("m1").kill()
        engine = EngineDescription(Plugins=[NO_ENGINE])
        await world.cluster.change_node(
            "m1", lambda node: replace(node, description=replace(node.description, Engine=engine))
        )

        await world.enable()

        assert [node.NodeID for node in world.status.Nodes] == ["w1", "w2"]


@pytest.mark.parametrize("has_left", [False, True])
async def test_former_node_leaves_all_peer_lists_and_its_address_is_not_reused(has_left):
    async with wireguard_cluster() as world:
        await world.enable()
        address = world.stored("w2").address

        if has_left:
            await world.cluster.change_node("w2", mark_left)
        else:
            await world.store.update(lambda tx: tx.nodes.remove("w2"))

        await world.settle(lambda: all("w2" not in world.agents[n].peers for n in ("m1", "w1")))
        assert world.agents["w1"].updates[-1].RemovedPeers == ("w2",)
        await (await world.join("w3")).register()
        assert world.stored("w3").address != address


async def test_new_leader_does_not_send_unchanged_peers_again():
    async with wireguard_cluster() as world:
        await world.enable()
        await world.idle(2)
        world.agents["w1"].updates.clear()

        await world.change_leader()
        await world.settle(lambda: all(node.HasReport for node in world.status.Nodes))

        assert [update.Peers for update in world.agents["w1"].updates] == [()]
        assert set(world.agents["w1"].peers) == {"m1", "w2"}


async def test_source_of_a_node_behind_nat_is_an_endpoint_unless_the_session_is_relayed():
    async with wireguard_cluster() as world:
        w1, w2 = world.agents["w1"], world.agents["w2"]
        w1.source = "203.0.113.7"
        await world.enable()
        assert w2.peers["w1"].Endpoints == ("10.0.1.2:51820", "203.0.113.7:51820")

        w1.source, w1.is_relayed = "10.0.1.1", True
        await w1.connect()
        await world.idle(2)

        assert w2.peers["w1"].Endpoints == ("10.0.1.2:51820", "203.0.113.7:51820")


async def test_node_cannot_take_the_key_of_another():
    async with wireguard_cluster() as world:
        await world.enable()
        copy = await world.join("w3")
        copy.device.keys = world.agents["w1"].device.keys

        await copy.connect()
        await world.idle(2)

        assert world.stored("w3").public_key == ""
        assert "it has the same key as host-w1" in world.status.Nodes[-1].Error
        assert "w3" not in world.agents["m1"].peers
        assert "wireguard-key-refused" in [finding.Reason for finding in world.list_findings()]


@pytest.mark.parametrize("seed", range(6))
async def test_node_uses_only_keys_that_all_peers_know_through_crashes(seed):
    rng = random.Random(seed)
    async with wireguard_cluster() as world:
        await world.enable()
        world.on_step = lambda: check_keys_are_known(world)
        old_keys = list_keys(world)

        await operations.rotate(world.env, [])
        for _ in range(80):
            await disturb(world, rng)
        await connect_all(world)

        await world.settle(lambda: not world.status.WaitingFor)
        assert not list_keys(world) & old_keys
        assert {node.PublicKey for node in world.status.Nodes} == list_keys(world)


async def test_rotation_waits_for_an_absent_daemon_but_not_for_a_node_that_is_down():
    async with wireguard_cluster() as world:
        await world.enable()
        old_keys = list_keys(world)
        await world.agents["w2"].kill()

        await operations.rotate(world.env, ["host-w1"])
        await world.idle()
        assert list_keys(world) == old_keys
        assert world.status.WaitingFor == [
            "new keys of host-w1",
            "the daemon of host-w2 to connect, and to confirm the new keys",
        ]

        await world.cluster.change_node("w2", mark_down)
        await world.settle(lambda: not world.status.WaitingFor)
        assert len(list_keys(world) - old_keys) == 1


@pytest.mark.parametrize(("interval", "count"), [("1h", 3), ("2h", 0), ("off", 0)])
async def test_keys_rotate_on_schedule(interval, count):
    async with wireguard_cluster() as world:
        await world.cluster.set_labels({"skep.wireguard.key-rotation": interval})
        await world.enable()
        old_keys = list_keys(world)

        await world.step(3600)
        await world.idle()

        assert len(list_keys(world) - old_keys) == count


async def test_worker_becomes_a_relay_if_no_manager_connects_a_pair():
    async with wireguard_cluster(workers=3) as world:
        await world.enable()
        for first, others in (("m1", ["w1"]), ("w1", ["m1", "w2"]), ("w2", ["w1"])):
            world.agents[first].device.block(*others)

        await world.idle()

        assert [node.NodeID for node in world.status.Nodes if node.IsRelay] == ["m1", "w3"]


async def test_unreachable_pair_is_one_finding_unless_it_is_new_or_a_path_finding_names_it():
    async with wireguard_cluster() as world:
        await world.enable()
        world.agents["w1"].device.block("w2")
        world.agents["w2"].device.block("w1")
        await world.idle(5)
        assert world.list_findings() == []

        await world.idle(10)

        assert [(f.Level, f.Reason) for f in world.list_findings()] == [
            ("error", "wireguard-unreachable")
        ]
        path = BrokenPath(node_id="w1", address="251.0.0.2", fault=PathFault.SILENT, port=4789)
        assert world.list_findings({"w2": HealthReport(broken_paths=(path,))}) == []
