"""A manager lets a joining node skip its check for NAT only if it will be a worker in WireGuard."""

import pytest
from msgspec.structs import replace

from agent.swarm.adapters.ca_client import ask_source_address
from manager.state.objects.cluster import ClusterWireGuard
from manager.state.objects.node import ManagerMember, Node
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.networking.wireguard import WireGuardPhase as Phase
from skep.api.types.nodes import EngineDescription, NodeDescription
from tests.rpc.ca_harness import ca_cluster


@pytest.mark.parametrize(
    ("label", "phase", "token", "expected"),
    [
        ("on", Phase.ON, "worker_token", ((), 51820)),
        ("on", Phase.ON, "manager_token", (("192.0.2.1:2377",), 51820)),
        ("on", Phase.OFF, "worker_token", (("192.0.2.1:2377",), 0)),
        ("off", Phase.SWITCHING, "worker_token", (("192.0.2.1:2377",), 0)),
    ],
)
async def test_only_a_worker_in_wireguard_may_be_behind_nat(
    tmp_path, label, phase, token, expected
):
    async with ca_cluster(tmp_path) as managers:

        def configure(tx):
            cluster = managers.record
            spec = replace(cluster.spec, Labels={"skep.wireguard": label})
            wireguard, level = ClusterWireGuard(phase=phase), CompatibilityLevel.V0_4
            tx.clusters.update(
                replace(cluster, spec=spec, wireguard=wireguard, compatibility_level=level)
            )
            tx.nodes.create(
                Node(
                    id=managers.env.node_id,
                    manager=ManagerMember(raft_id=1, address="192.0.2.1:2377"),
                    description=NodeDescription(Engine=EngineDescription(EngineVersion="29.0")),
                )
            )

        await managers.env.store.update(configure)

        seen = await ask_source_address(managers.leader, getattr(managers.record.root, token))

    assert (seen.direct_addresses, seen.wireguard_port) == expected
