"""Helpers for containers on several networks, with consistency checks."""

from __future__ import annotations

from engine.containers.connect import connect
from engine.containers.create import create
from engine.containers.start import start
from engine.networks.create import create as create_network
from engine.overlay.networks import put_overlay
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.networks import NetworkConnectRequest, NetworkCreateRequest
from tests.fakes.cluster import SHOP, FakeAttachments
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks

# Crash after this many effects. The highest values fall after connect and disconnect complete.
CRASH_POINTS = range(14)


async def boot_daemon(machine: Machine) -> Daemon:
    """Start a daemon, which restores the machine's containers."""
    daemon = Daemon(machine)
    await daemon.boot()
    return daemon


async def run_on_networks(machine: Machine, *networks: str) -> tuple[Daemon, str]:
    """Return a daemon with two networks, and a container on `networks` and the default bridge."""
    daemon = await boot_daemon(machine)
    for name in ("one", "two"):
        await create_network(daemon.env.networks, NetworkCreateRequest(Name=name))
    request = ContainerCreateRequest(Image="busybox")
    container_id = (await create(daemon.env, request, "box", admission=UNRESTRICTED)).Id
    await start(daemon.env, container_id)
    await run_ready_tasks()
    for name in networks:
        await connect(daemon.env, name, NetworkConnectRequest(Container=container_id))
    return daemon, container_id


def networks_of(daemon: Daemon, container_id: str) -> set[str]:
    """Return a container's networks; assert that record, sandbox, links and files agree."""
    record = daemon.store.get(container_id)
    sandbox = daemon.env.networks.store.sandbox(container_id)
    assert sandbox is not None
    names = {endpoint.network_name for endpoint in sandbox.endpoints}
    assert names == set(record.endpoints) == set(record.requested_endpoints)
    assert sandbox.ports == record.ports
    extra = {f"{container_id}/{endpoint.name}" for endpoint in sandbox.endpoints[1:]}
    assert extra == daemon.machine.keys("link")
    hosts = daemon.machine.texts["hosts"]
    for endpoint in sandbox.endpoints:
        assert hosts.count(f"{endpoint.settings.IPAddress}\t") == 1
    assert len(sandbox.endpoints) == hosts.count("172.") + hosts.count("10.0.7.")
    return names


async def join_cluster(daemon: Daemon) -> None:
    """Give a daemon an overlay network, and managers that allocate addresses on it."""
    daemon.overlay.state.attachments = FakeAttachments(daemon)
    await put_overlay(daemon.overlay, SHOP)
