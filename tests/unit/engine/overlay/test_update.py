"""Applying the managers' network updates to the engine's state."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.env import OverlayEnv
from engine.overlay.namespace import get_network_state
from engine.overlay.networks import put_overlay
from engine.overlay.record import InvalidOverlayNetwork, build_overlay_record
from engine.overlay.state import NetworkState
from engine.overlay.update import apply_update
from skep.api.types.networking.overlay import NetworkUpdate, TargetsChange
from tests.fakes.node import Daemon, Machine
from tests.unit.engine.overlay.harness import COMPLETE_UPDATE, VNIS, WEB, ingress_network


@pytest.fixture
async def env() -> AsyncIterator[OverlayEnv]:
    """Yield the overlay env of the node n1, after a complete update of the ingress network."""
    daemon = Daemon(Machine())
    await daemon.boot()
    await put_overlay(
        daemon.overlay, build_overlay_record(ingress_network(**{VNIS: "4097"}), "192.0.2.1")
    )
    await apply_update(daemon.overlay, COMPLETE_UPDATE, "n1")
    yield daemon.overlay
    await daemon.kill()


def ingress_state(env: OverlayEnv) -> NetworkState:
    """Return the members and services that the engine knows."""
    return get_network_state(env, env.networks.store.get("mesh"))


async def test_complete_ingress_update_opens_the_ingress_sandbox(env: OverlayEnv) -> None:
    """The peers are the other nodes only."""
    assert ingress_state(env).members.keys() == {"n1", "t1", "t2"}
    assert ingress_state(env).peers.nodes == {"192.0.2.2", "192.0.2.3"}
    assert env.networks.store.sandbox(INGRESS_SANDBOX) is not None
    assert env.state.published == {"s": WEB}


async def test_target_changes_reach_published_ports(env: OverlayEnv) -> None:
    """The update does not repeat the service."""
    change = TargetsChange(service_id="s", targets={"t2": 1}, removed=("t1",))

    await apply_update(env, NetworkUpdate(network_id="mesh", targets=(change,)), "n1")

    assert {"t2": 1} == env.state.published["s"].targets == ingress_state(env).services["s"].targets


async def test_complete_update_removes_omitted_members_and_services(env: OverlayEnv) -> None:
    update = NetworkUpdate(
        network_id="mesh", network=ingress_network(), members=COMPLETE_UPDATE.members[:1]
    )

    await apply_update(env, update, "n1")

    assert ingress_state(env).members.keys() == {"n1"}
    assert not ingress_state(env).services
    assert not env.state.published


async def test_removed_members_and_services_are_forgotten(env: OverlayEnv) -> None:
    removal = NetworkUpdate(network_id="mesh", removed_members=("t1",), removed_services=("s",))

    await apply_update(env, removal, "n1")

    assert ingress_state(env).members.keys() == {"n1", "t2"}
    assert not env.state.published


def test_record_has_vni_port_and_mtu_from_the_managers() -> None:
    """An encrypted network has a smaller MTU."""
    options = {VNIS: "4097", "skep.overlay.port": "7789"}
    plain = build_overlay_record(ingress_network(**options), "192.0.2.1")
    encrypted = build_overlay_record(ingress_network(**options, encrypted=""), "192.0.2.1")

    assert plain.overlay is not None
    assert (plain.overlay.port, plain.overlay.tunnels[0].vni) == (7789, 4097)
    assert plain.is_ingress
    assert 1450 == plain.mtu > encrypted.mtu


def test_network_without_a_vni_for_each_subnet_is_rejected() -> None:
    with pytest.raises(InvalidOverlayNetwork, match="ingress has no subnets"):
        build_overlay_record(ingress_network(), "192.0.2.1")
