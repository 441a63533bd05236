"""Helpers that create, run and stop containers in tests."""

from __future__ import annotations

from engine.containers.create import create
from engine.containers.start import start
from engine.settings import Settings
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.containers import ContainerCreateRequest, HostConfig
from tests.fakes.node import Daemon, Machine
from tests.support.waiting import run_ready_tasks

VOLUMES = HostConfig(Binds=["named:/n", "/anonymous"])


async def create_container(daemon: Daemon, host: HostConfig | None = None, name: str = "c1") -> str:
    """Create a container of the only image."""
    request = ContainerCreateRequest(Image="busybox", HostConfig=host)
    return (await create(daemon.env, request, name, admission=UNRESTRICTED)).Id


async def run_container(daemon: Daemon, host: HostConfig | None = None, name: str = "c1") -> str:
    """Create and start a container, and let its background tasks run."""
    container_id = await create_container(daemon, host, name)
    await start(daemon.env, container_id)
    await run_ready_tasks()
    return container_id


async def exit_container(daemon: Daemon, container_id: str, code: int = 0) -> None:
    """Make the container's process exit, and let the daemon handle the exit."""
    daemon.monitor.end(container_id, code)
    await run_ready_tasks()


async def boot_daemon(machine: Machine, settings: Settings | None = None) -> Daemon:
    """Start a daemon, which restores the machine's containers."""
    daemon = Daemon(machine, settings)
    await daemon.boot()
    return daemon
