"""The kernel's tunnels in each WireGuard phase. Addresses on eth0 stand in for the interface."""

import json
from functools import partial

import pytest

from engine.overlay.core.addressing import TunnelAddressing
from engine.overlay.doctor import diagnose
from engine.overlay.networks import put_overlay
from engine.overlay.wireguard import set_addressing
from skep.api.types.networking.overlay import Member
from skep.api.types.networking.wireguard import WireGuardPhase as Phase
from tests.integration.node.overlay_harness import (
    network,
    overlay_nodes,
    receive_datagrams,
    send_unfragmented,
)

INSIDE = {"a": "251.0.0.1", "b": "251.0.0.2"}
CONTAINERS = {"a": "10.0.7.2", "b": "10.0.7.3"}
ON_AND_OFF = [*Phase, *reversed(Phase)]


@pytest.fixture
def nodes(request):
    """Yield two nodes by name, each with a container of that name."""
    with overlay_nodes(2) as pair:
        nodes = dict(zip(INSIDE, pair, strict=True))
        direct = {
            n: getattr(node, getattr(request, "param", "address")) for n, node in nodes.items()
        }
        members = {
            name: Member(id=name, addresses=(address,), node_id=name, node_address=direct[name])
            for name, address in CONTAINERS.items()
        }
        for name, node in nodes.items():
            node.run_on_host("ip", "address", "add", f"{INSIDE[name]}/16", "dev", "eth0")
            node.overlay.state.node_id = name
            node.run(put_overlay(node.overlay, network(direct[name], mtu=1430)))
            node.start(name, CONTAINERS[name])
            node.set_members(members)
        yield nodes


def switch(nodes, name, phase):
    addressing = TunnelAddressing(phase=phase, address=INSIDE[name], peers=INSIDE)
    nodes[name].run(set_addressing(nodes[name].overlay, addressing))


def send(nodes, sender, receiver, payload):
    nodes[sender].inside(sender, partial(send_unfragmented, (CONTAINERS[receiver], 7000), payload))


def assert_datagrams_pass(nodes):
    for sender, receiver in "ab", "ba":
        with receive_datagrams(nodes[receiver], receiver) as receive:
            send(nodes, sender, receiver, b"first")
            assert receive(5) == b"first"


def test_nodes_in_neighbouring_phases_reach_each_other_through_the_same_tunnels(nodes):
    def read_tunnel():
        return nodes["a"].run_in_overlay("ip", "-o", "link", "show", "type", "vxlan")

    tunnel = read_tunnel()
    for phase in ON_AND_OFF:
        for name in nodes:
            switch(nodes, name, phase)
            assert_datagrams_pass(nodes)

    assert read_tunnel() == tunnel


@pytest.mark.parametrize("nodes", ["address6"], indirect=True)
def test_tunnels_over_ipv6_are_replaced(nodes):
    for phase in ON_AND_OFF:
        for name in nodes:
            switch(nodes, name, phase)

        assert_datagrams_pass(nodes)
        assert [node.run(diagnose(node.overlay)) for node in nodes.values()] == [[], []]


def test_direct_packets_are_dropped_once_wireguard_is_on(nodes):
    switch(nodes, "b", Phase.ON)
    with receive_datagrams(nodes["b"], "b") as receive:
        send(nodes, "a", "b", b"direct")
        switch(nodes, "a", Phase.ON)
        send(nodes, "a", "b", b"inside")

        assert receive(5) == b"inside"


def test_tunnel_sends_nothing_while_its_wireguard_address_is_missing(nodes):
    node = nodes["a"]
    node.run_on_host("ip", "address", "del", f"{INSIDE['a']}/16", "dev", "eth0")
    node.run_on_host("ip", "route", "add", "251.0.0.0/16", "dev", "eth0")
    for name in nodes:
        switch(nodes, name, Phase.ON)

    send(nodes, "a", "b", b"secret")

    (tunnel,) = json.loads(node.run_in_overlay("ip", "-j", "-s", "link", "show", "type", "vxlan"))
    assert tunnel["stats64"]["tx"]["errors"] > 0
    assert tunnel["stats64"]["tx"]["packets"] == 0
