"""The choice of endpoints, relays and keys, on a simulated network."""

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from engine.wireguard.core.peers import PeerTable
from skep.api.types.networking.wireguard import WireGuardConfig
from tests.fakes.wireguard_network import SimulatedNetwork, SimulatedNode


class Swarm(SimulatedNetwork):
    """Two relays, and three workers behind two routers. Two have the same private address."""

    def __init__(self):
        self.first = SimulatedNode("first", 1, slot=1)
        self.second = SimulatedNode("second", 2, slot=2)
        self.office = SimulatedNode("office", 3, router="a", private="192.168.1.10")
        self.neighbour = SimulatedNode("neighbour", 4, router="a", private="192.168.1.11")
        self.home = SimulatedNode("home", 5, router="b", private="192.168.1.10")
        super().__init__(self.first, self.second, self.office, self.neighbour, self.home)

    def list_broken_pairs(self):
        pairs = itertools.permutations(self.nodes, 2)
        return [
            (a.name, b.name)
            for a, b in pairs
            if a.get_route(b) == "unreachable" or not self.carries_traffic(a, b)
        ]


@pytest.fixture
def swarm():
    swarm = Swarm()
    swarm.run(10)
    return swarm


def test_all_nodes_meet_within_seconds_on_the_shortest_path():
    swarm = Swarm()
    assert swarm.office.get_route(swarm.first) == "unreachable"

    swarm.run(3)

    assert swarm.list_broken_pairs() == []
    assert swarm.first.get_route(swarm.home) == "direct"
    assert swarm.office.get_route(swarm.neighbour) == "direct"
    assert swarm.office.get_route(swarm.home) == swarm.home.get_route(swarm.office) == "first"


def test_dead_relay_is_replaced_within_seconds(swarm):
    swarm.first.is_on = False

    assert swarm.run(10, (swarm.office, swarm.home)) < 4
    assert swarm.office.get_route(swarm.home) == "second"
    assert swarm.office.get_route(swarm.first) == "unreachable"


@pytest.mark.slow_cases
@pytest.mark.parametrize("is_one_way", [False, True])
def test_cut_path_is_relayed_and_becomes_direct_again(swarm, is_one_way):
    pair = swarm.office, swarm.neighbour
    swarm.cuts.add(("office", "neighbour"))
    if not is_one_way:
        swarm.cut(*pair)

    assert swarm.run(10, pair) < 7
    assert swarm.run(300, pair) < 0.01 * 300
    assert swarm.office.get_route(swarm.neighbour) == "first"

    swarm.cuts.clear()
    assert swarm.run(65, pair) == 0
    assert swarm.office.get_route(swarm.neighbour) == "direct"


@pytest.mark.slow
def test_trials_of_a_direct_path_barely_disturb_a_relayed_one(swarm):
    swarm.run(120)

    assert swarm.run(600, (swarm.office, swarm.home)) < 1


def test_new_configuration_leaves_working_endpoints_alone(swarm):
    writes = swarm.first.writes
    swarm.home.endpoint = "192.168.7.7:51820"
    swarm.configure()

    assert swarm.run(30, (swarm.first, swarm.home)) == 0
    assert swarm.first.writes == writes


def test_rebooted_node_that_cannot_call_back_is_found_within_seconds():
    public, worker = (
        SimulatedNode("public", 1),
        SimulatedNode("w", 2, router="a", private="10.0.0.1"),
    )
    network = SimulatedNetwork(public, worker)
    network.run(10)

    network.reboot(public)

    assert network.run(20, (public, worker)) < 4


def test_new_daemon_adopts_the_sessions(swarm):
    swarm.home.table, writes = PeerTable({}), swarm.home.writes
    swarm.configure(swarm.home)

    assert swarm.run(0.1, (swarm.home, swarm.office)) == 0
    assert (swarm.list_broken_pairs(), swarm.home.writes) == ([], writes)


def test_node_without_a_daemon_stays_reachable_through_another_relay(swarm):
    swarm.home.has_daemon = swarm.first.is_on = False

    assert swarm.run(30, (swarm.office, swarm.home)) < 4


def test_nodes_that_ignore_pings_stay_reachable():
    swarm = Swarm()
    for node in swarm.nodes:
        node.answers_pings = False
    swarm.run(10)

    assert swarm.run(60, (swarm.office, swarm.home)) < 1
    assert swarm.list_broken_pairs() == []


def test_removed_peer_is_shut_out_in_the_next_step(swarm):
    nodes = swarm.nodes
    swarm.nodes = nodes[:-1]
    swarm.configure()
    swarm.nodes = nodes

    swarm.run(0.001)

    assert [node.name for node in nodes if swarm.home.key in node.entries] == []


@pytest.mark.parametrize("rotating", [["home"], ["first"], ["first", "office", "home", "second"]])
@pytest.mark.parametrize("peer", ["first", "office"])
def test_traffic_moves_to_the_next_key_without_the_managers(swarm, rotating, peer):
    nodes = [getattr(swarm, name) for name in rotating]
    old_keys = {node.key for node in nodes}
    for node in nodes:
        node.next_key = f"{node.name}-next"
    swarm.configure()
    swarm.run(1)

    for node in nodes:
        swarm.commit_next_key(node)

    assert swarm.run(3, (swarm.home, getattr(swarm, peer))) < 0.3
    assert swarm.list_broken_pairs() == []
    assert all(old_keys.isdisjoint(node.entries) for node in swarm.nodes)
    sessions = {key: entry.session for key, entry in swarm.home.entries.items()}
    swarm.configure()
    swarm.run(1)
    assert {key: entry.session for key, entry in swarm.home.entries.items()} == sessions


def test_node_that_was_down_during_a_rotation_tries_the_next_key(swarm):
    swarm.first.next_key = "first-next"
    stale = [node.describe() for node in swarm.nodes if node is not swarm.home]
    swarm.configure()
    swarm.run(1)
    swarm.home.is_on = False
    swarm.commit_next_key(swarm.first)
    swarm.run(10)

    swarm.reboot(swarm.home)
    swarm.home.table.configure(WireGuardConfig(Address=swarm.home.address), stale)

    assert swarm.run(3, (swarm.home, swarm.first)) < 0.3


def test_idle_node_with_100_peers_does_little():
    hub = SimulatedNode("hub", 1, slot=1)
    network = SimulatedNetwork(hub, *(SimulatedNode(f"n{n}", n) for n in range(2, 102)))
    for node in network.nodes[1:]:
        node.table.configure(WireGuardConfig(Address=node.address), [hub.describe()])
    network.run(2)
    hub.reads = hub.writes = hub.pings = 0

    network.run(20)

    assert (hub.reads, hub.writes, hub.pings) == (2, 0, 400)


def test_search_for_absent_peers_is_batched():
    hub = SimulatedNode("hub", 9)
    network = SimulatedNetwork(hub, *(SimulatedNode(f"n{n}", n) for n in range(10, 30)))
    for node in network.nodes[1:]:
        network.run(0.37)
        node.is_on = False
    network.run(10)
    hub.reads = 0

    network.run(20)

    assert hub.reads <= 42


@pytest.mark.slow
@settings(max_examples=15, deadline=None)
@given(st.lists(st.tuples(st.integers(0, 4), st.integers(0, 4), st.floats(0, 5)), max_size=8))
def test_no_packet_loops_and_all_paths_heal_after_any_faults(faults):
    swarm = Swarm()
    for sender, receiver, pause_s in faults:
        if sender == receiver:
            swarm.reboot(swarm.nodes[sender])
        else:
            swarm.cuts ^= {(swarm.nodes[sender].name, swarm.nodes[receiver].name)}
        swarm.run(pause_s)
    swarm.cuts.clear()

    swarm.run(45)

    assert swarm.list_broken_pairs() == []
