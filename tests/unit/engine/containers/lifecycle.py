"""Containers that tests here make, run and end."""

from __future__ import annotations

from api.types.containers import ContainerCreateRequest, HostConfig
from engine.containers.create import create
from engine.containers.start import start
from tests.fakes.node import Daemon, settled

VOLUMES = HostConfig(Binds=["named:/n", "/anonymous"])


async def make(daemon: Daemon, host: HostConfig | None = None, name: str = "c1") -> str:
    """Create a container of the only image."""
    request = ContainerCreateRequest(Image="busybox", HostConfig=host)
    return (await create(daemon.env, request, name)).Id


async def run(daemon: Daemon, host: HostConfig | None = None, name: str = "c1") -> str:
    """Create and start a container, and let what follows the start happen."""
    container_id = await make(daemon, host, name)
    await start(daemon.env, container_id)
    await settled()
    return container_id


async def exits(daemon: Daemon, container_id: str, code: int = 0) -> None:
    """Let the process end, and all that follows happen."""
    daemon.monitor.end(container_id, code)
    await settled()
