"""Running containers on several networks, and what must agree about them."""

from __future__ import annotations

from api.types.containers import ContainerCreateRequest
from api.types.networks import NetworkConnectRequest, NetworkCreateRequest
from engine.containers.connect import connect
from engine.containers.create import create
from engine.containers.start import start
from engine.networks.create import create as create_network
from engine.overlay.networks import put_overlay
from tests.fakes.cluster import SHOP, Cluster
from tests.fakes.node import Daemon, Machine, settled

# More than either verb has: the last moments are after its end.
MOMENTS = range(14)


async def booted(machine: Machine) -> Daemon:
    """Return a daemon that has restored what is on the machine."""
    daemon = Daemon(machine)
    await daemon.boot()
    return daemon


async def running(machine: Machine, *networks: str) -> tuple[Daemon, str]:
    """Return a daemon with two networks, and a container that runs on these and the default."""
    daemon = await booted(machine)
    for name in ("one", "two"):
        await create_network(daemon.env.networks, NetworkCreateRequest(Name=name))
    request = ContainerCreateRequest(Image="busybox")
    container_id = (await create(daemon.env, request, "box")).Id
    await start(daemon.env, container_id)
    await settled()
    for name in networks:
        await connect(daemon.env, name, NetworkConnectRequest(Container=container_id))
    return daemon, container_id


def networks_of(daemon: Daemon, container_id: str) -> set[str]:
    """Return the networks of a container, on which record, sandbox, links and files agree."""
    record = daemon.store.get(container_id)
    sandbox = daemon.env.networks.store.sandbox(container_id)
    assert sandbox is not None
    names = {each.network_name for each in sandbox.endpoints}
    assert names == set(record.endpoints) == set(record.requested_endpoints)
    assert sandbox.ports == record.ports
    extra = {f"{container_id}/{each.name}" for each in sandbox.endpoints[1:]}
    assert extra == daemon.machine.keys("link")
    listed = daemon.machine.texts["hosts"]
    for each in sandbox.endpoints:
        assert 1 == listed.count(f"{each.settings.IPAddress}\t")
    assert len(sandbox.endpoints) == listed.count("172.") + listed.count("10.0.7.")
    return names


async def in_the_cluster(daemon: Daemon) -> None:
    """Have a daemon know an overlay network, and managers that give places on it."""
    daemon.overlay.state.attachments = Cluster(daemon)
    await put_overlay(daemon.overlay, SHOP)
