"""A node's bridges avoid the swarm's addresses, and are reported if they hide other nodes."""

from dataclasses import replace

from agent.overlay.bridge_subnets import BridgeSubnets, find_bridge_conflicts
from engine.networks.record import NetworkRecord, SubnetRecord
from engine.networks.subnets import allocate_subnet
from engine.settings import AddressPool, Settings
from tests.fakes.node import Daemon, Machine

BRIDGE = NetworkRecord(
    id="n",
    name="lab",
    driver="bridge",
    created_ns=0,
    subnets=[SubnetRecord(subnet="172.18.0.0/16", gateway="172.18.0.1")],
)


async def test_new_bridge_avoids_the_pools_and_the_nodes():
    env = Daemon(Machine()).overlay.networks
    BridgeSubnets(env).set_ranges(["172.17.0.0/16"], ["172.18.4.0/24"], "10.0.0.9")

    assert allocate_subnet(env, 4, []).subnet == "172.19.0.0/16"


async def test_bridge_still_gets_a_subnet_if_its_pool_is_the_swarms():
    settings = replace(Settings(), address_pools=(AddressPool("10.0.0.0/16", 24),))
    env = Daemon(Machine(), settings).overlay.networks
    BridgeSubnets(env).set_ranges(["10.0.0.0/8"], ["10.0.0.0/24"], "192.0.2.1")

    assert allocate_subnet(env, 4, []).subnet == "10.0.1.0/24"


def test_only_a_bridge_that_surely_contains_another_node_is_reported():
    (problem,) = find_bridge_conflicts([BRIDGE], ["172.18.4.0/24"], "10.0.0.9")

    assert "network lab contains other nodes (172.18.4.0/24)" in problem.message
    assert [*find_bridge_conflicts([BRIDGE], ["172.16.0.0/12"], "10.0.0.9")] == []
    assert [*find_bridge_conflicts([BRIDGE], ["172.18.0.0/24"], "172.18.0.1")] == []
