"""The routes of sandboxes follow the narrowest link between nodes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from ipaddress import ip_address

import pytest

from agent.host.core.addresses import Interface
from agent.overlay.mtu import MtuTracker
from engine.networks.sandbox import INGRESS_SANDBOX
from engine.overlay.core.overlay import compute_inner_mtu
from engine.overlay.networks import put_overlay
from engine.overlay.record import build_overlay_record
from engine.overlay.update import apply_update
from skep.api.types.monitoring.node_health import BrokenPath, PathFault
from tests.fakes.clock import FakeClock
from tests.fakes.node import Daemon, Machine
from tests.fakes.wireguard_device import FakeWireGuardDevice
from tests.unit.engine.overlay.harness import COMPLETE_UPDATE, VNIS, ingress_network

ADDRESS = "192.0.2.1"
MTU_OPTION = "com.docker.network.driver.mtu"


class MtuHarness:
    """A node with the ingress network."""

    def __init__(self) -> None:
        self.daemon = Daemon(Machine())
        self.env = self.daemon.overlay
        self.clock = FakeClock()
        self.interface_mtu = 1500
        self.wireguard = FakeWireGuardDevice()
        self.follower = MtuTracker(
            self.env, self.clock, self._list_interfaces, lambda: [ADDRESS], self.wireguard
        )

    async def open_ingress(self, **options: str) -> None:
        network = ingress_network(**{VNIS: "4097"}, **options)
        await put_overlay(self.env, build_overlay_record(network, ADDRESS))
        await apply_update(self.env, COMPLETE_UPDATE, "n1")

    def lose_packets_above(self, mtu_bytes: int) -> BrokenPath:
        path = BrokenPath(
            node_id="n2",
            address="192.0.2.2",
            fault=PathFault.LOSES_LARGE_PACKETS,
            port=4789,
            network_ids=("mesh",),
            mtu_bytes=mtu_bytes,
        )
        self.env.state.broken_paths = (path,)
        return path

    @property
    def route_mtus(self) -> object:
        return self.env.links.route_mtus.get(INGRESS_SANDBOX)

    async def _list_interfaces(self) -> list[Interface]:
        return [Interface("eth0", (ip_address(ADDRESS),), mtu=self.interface_mtu)]


@pytest.fixture
async def node() -> AsyncIterator[MtuHarness]:
    harness = MtuHarness()
    await harness.daemon.boot()
    yield harness
    await harness.daemon.kill()


@pytest.mark.parametrize(
    ("interface_mtu", "expected"),
    [(9000, None), (1500, None), (1420, {4: 1370, 6: 1370}), (1280, {4: 1230, 6: 1280})],
)
async def test_new_sandbox_fits_the_interface(
    node: MtuHarness, interface_mtu: int, expected: object
) -> None:
    node.interface_mtu = interface_mtu
    await node.follower.update()

    await node.open_ingress()

    assert node.route_mtus == expected


async def test_routes_fit_wireguard_before_traffic_moves_there(node: MtuHarness) -> None:
    await node.open_ingress()
    node.interface_mtu, node.wireguard.mtu = 1400, 1340

    await node.follower.update()

    assert (node.route_mtus, node.follower.measured_bytes) == ({4: 1290, 6: 1290}, 1340)


async def test_probed_limit_is_applied_shared_and_no_finding(node: MtuHarness) -> None:
    await node.open_ingress()
    node.lose_packets_above(1400)

    await node.follower.update()

    assert node.route_mtus == {4: 1350, 6: 1350}
    assert (node.follower.measured_bytes, node.follower.list_broken_paths()) == (1400, [])


async def test_limit_of_another_node_is_held_but_not_repeated(node: MtuHarness) -> None:
    await node.open_ingress()
    node.follower.set_cluster_mtu(1400)
    await node.follower.update()
    assert node.follower.measured_bytes == 0

    node.follower.set_cluster_mtu(0)
    node.clock.advance(599)
    await node.follower.update()
    assert node.route_mtus == {4: 1350, 6: 1350}

    node.clock.advance(2)
    await node.follower.update()
    assert node.route_mtus == {4: 0, 6: 0}


async def test_explicit_mtu_stays_and_is_a_finding(node: MtuHarness) -> None:
    await node.open_ingress(**{MTU_OPTION: "1450"})
    node.interface_mtu = 1420
    path = node.lose_packets_above(1400)

    await node.follower.update()

    assert (node.route_mtus, node.follower.list_broken_paths()) == (None, [path])
    assert [problem.reason for problem in node.follower.list_problems()] == ["mtu-too-large"]


async def test_implausibly_narrow_link_stays_a_finding(node: MtuHarness) -> None:
    await node.open_ingress()
    path = node.lose_packets_above(600)

    await node.follower.update()

    assert (node.follower.measured_bytes, node.follower.list_broken_paths()) == (1000, [path])


@pytest.mark.parametrize(("link_mtu", "expected"), [(1400, 1316), (1403, 1316), (1500, 1416)])
def test_encrypted_packets_leave_room_for_padding(link_mtu: int, expected: int) -> None:
    assert compute_inner_mtu(ADDRESS, link_mtu, is_encrypted=True) == expected
