"""Overlay networks inside WireGuard: where tunnels send, and whom they accept, in each phase."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import SandboxRequest
from engine.overlay.encryption import set_keys
from engine.overlay.namespace import adopt_namespace
from engine.overlay.networks import put_overlay, set_members, set_services, set_unreachable_nodes
from engine.overlay.state import describe_services
from engine.overlay.wireguard import restore_wireguard, set_wireguard
from skep.api.errors import Internal
from skep.api.types.networking.overlay import Member, OverlayKey, OverlayService
from skep.api.types.networking.wireguard import WireGuardConfig, WireGuardPeer
from skep.api.types.networking.wireguard import WireGuardPhase as Phase
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings
from tests.fakes.cluster import SHOP
from tests.fakes.node import Daemon, Machine

OWN, OWN_INSIDE = SHOP.overlay.address, "251.0.0.1"
PEER, PEER_INSIDE, TWIN_INSIDE = "192.168.1.5", "251.0.0.2", "251.0.0.3"
MEMBER = Member(id="b", addresses=("10.0.7.3",), node_id="n2", node_address=PEER)
TWIN = Member(id="c", addresses=("10.0.7.4",), node_id="n3", node_address=PEER)
"""A member on a node that has the same private address, behind another router."""
SERVICE = OverlayService(id="s", names=("web",), targets={"b": 1, "c": 1})


def configure(phase, **peers):
    peers = peers or {"n2": PEER_INSIDE, "n3": TWIN_INSIDE}
    return WireGuardConfig(
        Address=OWN_INSIDE,
        Phase=phase,
        Peers=tuple(WireGuardPeer(NodeID=id_, Address=a, PublicKey="") for id_, a in peers.items()),
    )


@pytest.fixture
async def env():
    """Yield a node with a container on an encrypted network, and one peer."""
    daemon = Daemon(Machine())
    await daemon.boot()
    env = daemon.overlay
    await put_overlay(env, replace(SHOP, options={"encrypted": ""}))
    env.state.preallocated_ids.add("box")
    endpoints = {"shop": EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.7.2"))}
    await open_sandbox(
        env.networks,
        SandboxRequest(container_id="box", container_name="b", hostname="b", endpoints=endpoints),
    )
    await set_members(env, SHOP.id, {"b": MEMBER})
    await set_keys(env, [OverlayKey(1, bytes(32))])
    yield env
    await daemon.kill()


def list_destinations(env):
    return set(env.namespaces.tables_by_key[SHOP.id].forwarding.values())


def list_senders(env):
    elements = env.state.tunnel_filter.elements
    return {element.split()[-1] for element in elements if element.startswith("senders")}


async def test_tunnels_follow_each_phase_on_and_off_again(env):
    direct, inside = (OWN, PEER), (OWN_INSIDE, PEER_INSIDE)
    expected = {
        Phase.OFF: (direct, {direct}),
        Phase.PREPARING: (direct, {direct, inside}),
        Phase.SWITCHING: (inside, {direct, inside}),
        Phase.ON: (inside, {inside}),
    }
    for phase in [*Phase, *reversed(Phase)]:
        await set_wireguard(env, configure(phase))

        (source, destination), accepted = expected[phase]
        assert env.namespaces.specs[SHOP.id].local == source
        assert list_destinations(env) == {destination}
        assert list_senders(env) == {peer for _, peer in accepted}
        assert {path[:2] for path in env.encryption.associations.policies} == accepted


async def test_member_of_unknown_node_gets_nothing_until_the_node_is_a_peer(env):
    await set_wireguard(env, configure(Phase.ON, n2=PEER_INSIDE))
    await set_members(env, SHOP.id, {"c": TWIN})
    assert list_destinations(env) == list_senders(env) == {PEER_INSIDE}

    await set_wireguard(env, configure(Phase.ON))
    assert list_destinations(env) == list_senders(env) == {PEER_INSIDE, TWIN_INSIDE}

    await set_wireguard(env, configure(Phase.ON, n3=TWIN_INSIDE))
    assert list_destinations(env) == list_senders(env) == {TWIN_INSIDE}


async def test_new_member_is_accepted_from_both_addresses_during_a_switch(env):
    await set_wireguard(env, configure(Phase.PREPARING))
    await set_members(env, SHOP.id, {"c": TWIN})

    assert list_senders(env) == {PEER, PEER_INSIDE, TWIN_INSIDE}


async def test_nodes_with_the_same_private_address_are_withdrawn_separately(env):
    await set_wireguard(env, configure(Phase.ON))
    await set_members(env, SHOP.id, {"c": TWIN})
    await set_services(env, SHOP.id, {"s": SERVICE})

    await set_unreachable_nodes(env, SHOP, frozenset({TWIN_INSIDE}))

    assert env.state.find(SHOP.id).get_usable_service("s").targets == {"b": 1}


async def test_inspection_shows_the_machines_addresses(env):
    await set_wireguard(env, configure(Phase.ON))
    await set_services(env, SHOP.id, {"s": SERVICE})

    (task,) = describe_services(env.state, SHOP.id)["web"].Tasks
    assert task.Info == {"Host IP": PEER}


async def test_failed_switch_is_finished_by_the_next_call(env, monkeypatch):
    async def refuse(*_):
        raise Internal("the kernel refuses")

    monkeypatch.setattr(env.namespaces, "move_tunnels", refuse)
    with pytest.raises(Internal):
        await set_wireguard(env, configure(Phase.SWITCHING))
    monkeypatch.undo()
    await set_wireguard(env, configure(Phase.SWITCHING))

    assert list_destinations(env) == {PEER_INSIDE}


@pytest.mark.parametrize(("before", "kept"), [(Phase.ON, {PEER_INSIDE}), (Phase.OFF, set())])
async def test_restarted_daemon_keeps_only_entries_inside_wireguard(env, before, kept):
    await set_wireguard(env, configure(before))
    env.state.forget(SHOP.id)

    restore_wireguard(env, configure(Phase.ON))
    await adopt_namespace(env, env.store.get(SHOP.id))
    await set_wireguard(env, configure(Phase.ON, n2=PEER_INSIDE))

    assert list_destinations(env) == kept
    assert env.namespaces.specs[SHOP.id].local == OWN_INSIDE
