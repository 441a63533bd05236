"""A published port that another program has bound."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from agent.health.ports import check_port_conflicts
from engine.overlay.ingress import open_ingress, set_published_services
from engine.overlay.networks import put_overlay
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.overlay import OverlayService
from tests.fakes.node import Daemon, Machine
from tests.fakes.overlay import overlay_network


@pytest.fixture
async def daemon() -> AsyncIterator[Daemon]:
    """Yield a daemon that publishes the ports 80 and 81, while another program has bound 80."""
    daemon = Daemon(Machine())
    await daemon.boot()
    daemon.reservations.foreign.add(("tcp", 80))
    ingress = overlay_network("mesh", "ingress", ("10.0.0.0/24", 4097), is_ingress=True)
    await put_overlay(daemon.overlay, ingress)
    await open_ingress(daemon.overlay, "mesh", ("10.0.0.2",))
    ports = tuple(PortConfig(Protocol="tcp", PublishedPort=n, TargetPort=80) for n in (80, 81))
    service = OverlayService(id="s", names=("web",), ports=ports, targets={})
    await set_published_services(daemon.overlay, "mesh", {"s": service}, replace_all=True)
    yield daemon
    await daemon.kill()


async def test_warns_only_of_the_port_in_use(daemon: Daemon) -> None:
    [problem] = await check_port_conflicts(daemon.overlay)

    assert (problem.reason, problem.is_error) == ("port-conflict", False)
    assert "the port 80/tcp" in problem.message


async def test_port_is_reserved_when_the_other_program_ends(daemon: Daemon) -> None:
    daemon.reservations.foreign.clear()

    assert await check_port_conflicts(daemon.overlay) == []
    assert {port for _, _, port in daemon.reservations.held} == {80, 81}
