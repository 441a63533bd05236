"""Overlay addresses of standalone containers are reserved, and released after failures."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
from msgspec.structs import replace

from engine.containers.create import create
from engine.containers.start import start
from engine.networks.connect import connect, ensure_network_known
from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import SandboxRequest
from engine.overlay.addresses import StaticMacUnsupported
from engine.overlay.networks import put_overlay
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Internal
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from skep.api.types.networks import EndpointSettings
from tests.fakes.cluster import SHOP, FakeAttachments
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks


@pytest.fixture
async def cluster() -> AsyncIterator[FakeAttachments]:
    """Yield a fake cluster with a booted daemon."""
    daemon = Daemon(Machine())
    await daemon.boot()
    cluster = FakeAttachments(daemon)
    daemon.overlay.state.attachments = cluster
    yield cluster
    await daemon.kill()


def request(*networks: str, mac: str = "") -> SandboxRequest:
    """Return the sandbox request of a standalone container."""
    return SandboxRequest(
        container_id="box",
        container_name="box",
        hostname="box",
        endpoints={network: EndpointSettings(MacAddress=mac) for network in networks},
    )


async def test_address_stays_granted_until_the_sandbox_is_registered(
    cluster: FakeAttachments,
) -> None:
    """The node reports its attachments to the managers, so there must be no gap."""
    env = cluster.daemon.env.networks
    state = cluster.daemon.overlay.state
    snapshots: list[set[tuple[str, str]]] = []
    cluster.daemon.machine.records.on_apply = lambda: snapshots.append(set(state.pending_grants))

    await open_sandbox(env, request("bridge", "shop_net"))

    assert {("box", "shop")} in snapshots
    assert state.pending_grants == set()
    sandbox = env.store.sandbox("box")
    assert sandbox is not None
    assert [endpoint.network_name for endpoint in sandbox.endpoints] == ["bridge", "shop_net"]
    assert cluster.detach_count == 0


async def test_failed_start_releases_the_address(cluster: FakeAttachments) -> None:
    """Otherwise it would stay taken until another container leaves the network."""
    cluster.daemon.machine.failing = {"netns.acquire"}

    with pytest.raises(Internal):
        await open_sandbox(cluster.daemon.env.networks, request("shop_net"))

    assert cluster.daemon.overlay.state.pending_grants == set()
    assert cluster.detach_count == 1


async def test_lost_attach_response_releases_the_address(cluster: FakeAttachments) -> None:
    """The managers may have assigned it."""
    cluster.failing = True

    with pytest.raises(Internal):
        await open_sandbox(cluster.daemon.env.networks, request("shop_net"))

    assert cluster.detach_count == 1


async def test_failed_connect_releases_the_address(cluster: FakeAttachments) -> None:
    env = cluster.daemon.env.networks
    await open_sandbox(env, request("bridge"))
    cluster.daemon.machine.failing = {"link.acquire"}

    with pytest.raises(Internal):
        await connect(env, "box", "shop_net", EndpointSettings())

    assert cluster.daemon.overlay.state.pending_grants == set()
    assert cluster.detach_count == 1


async def test_ensure_network_known_keeps_no_address(cluster: FakeAttachments) -> None:
    """A stopped container gets its address when it starts."""
    env = cluster.daemon.env.networks

    await ensure_network_known(env, "box", "box", "shop_net")

    assert env.store.find("shop_net") is not None
    assert cluster.detach_count == 1


async def test_recreated_network_is_found_by_name(cluster: FakeAttachments) -> None:
    """For a moment the node knows only the old network, which the managers have removed."""
    env = cluster.daemon.env.networks
    await put_overlay(cluster.daemon.overlay, replace(SHOP, id="past"))

    await open_sandbox(env, request("shop_net"))

    sandbox = env.store.sandbox("box")
    assert sandbox is not None
    assert [endpoint.network_id for endpoint in sandbox.endpoints] == ["shop"]


async def test_static_mac_address_is_rejected_on_overlay_network(cluster: FakeAttachments) -> None:
    """Other nodes derive the MAC address from the IP address."""
    env = cluster.daemon.env.networks

    with pytest.raises(StaticMacUnsupported):
        await open_sandbox(env, request("shop_net", mac="02:42:aa:bb:cc:dd"))

    assert cluster.detach_count == 1


async def test_start_cancelled_during_attach_leaves_nothing(
    cluster: FakeAttachments,
) -> None:
    """The response arrives after the caller has stopped waiting."""
    daemon = cluster.daemon
    cluster.may_respond.clear()
    create_request = ContainerCreateRequest(
        Image="busybox", HostConfig=HostConfig(NetworkMode="shop_net")
    )
    container_id = (await create(daemon.env, create_request, "box", admission=UNRESTRICTED)).Id
    before = set(daemon.machine.held)
    starting = asyncio.ensure_future(start(daemon.env, container_id))
    await cluster.attach_requested.wait()

    starting.cancel()
    await asyncio.gather(starting, return_exceptions=True)
    cluster.may_respond.set()
    await run_ready_tasks()

    assert before == daemon.machine.held - {("files", container_id)}
    assert daemon.env.networks.store.sandbox(container_id) is None
