"""The agent's side of WireGuard. tests/unit/manager/wireguard runs it against the leader."""

from skep.api.types.networking.wireguard import WireGuardPhase
from skep.process.tasks import cancel
from tests.fakes.link import start_loops
from tests.fakes.wireguard_cluster import wireguard_cluster


async def test_overlays_of_a_new_node_start_only_after_it_has_applied_the_phase():
    async with wireguard_cluster() as world:
        await world.enable()
        new, phases = await world.join("w3"), []

        async def follow_overlays():
            phases.append(new.phase)

        new.sync.set_enabled(is_enabled=True)
        (running,) = start_loops(new.sync.hold_back({"overlays": follow_overlays}))
        await world.idle(1)
        await new.connect()

        await world.settle(lambda: phases)
        await cancel(running)
        assert phases == [WireGuardPhase.ON]


async def test_node_without_a_session_keeps_its_interface():
    async with wireguard_cluster() as world:
        await world.enable()

        await world.agents["w1"].kill()
        await world.idle(1)

        assert world.agents["w1"].phase is WireGuardPhase.ON


async def test_doctor_names_an_unreachable_peer_unless_a_broken_path_does():
    async with wireguard_cluster() as world:
        await world.enable()
        w1 = world.agents["w1"]
        w1.device.block("w2")

        (problem,) = w1.sync.list_unreachable_peers([])

        assert "cannot reach host-w2 (10.0.1.3:51820) through WireGuard" in problem.message
        assert "allow UDP port 51820" in problem.message
        assert w1.sync.list_unreachable_peers(["w2"]) == []
