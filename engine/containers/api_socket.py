"""Redirect bind mounts of /var/run/docker.sock to this daemon's API socket.

After a daemon restart, the new socket is mounted again in the running containers.
"""

from __future__ import annotations

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.runtime.core.docker_paths import (
    format_other_engine_warning,
    is_docker_socket,
    is_limited_socket,
    may_be_api_socket,
    redirect_socket_mount,
)
from engine.runtime.core.mount_record import MountRecord
from skep.api.errors import Internal

log = structlog.get_logger(__name__)


async def redirect_docker_socket(
    env: ContainersEnv, mounts: list[MountRecord], *, is_task: bool
) -> tuple[list[MountRecord], list[str]]:
    """Replace Docker's socket with this daemon's socket; return the mounts and any warnings.

    A task always gets the daemon's socket, because a service must see the same engine on every
    node. If another engine on this host listens on Docker's socket, a standalone container keeps
    that mount and gets a warning, because the user may have intended it.
    """
    own_sockets = env.settings.current.api_sockets
    sources = sorted({mount.source for mount in mounts if is_docker_socket(mount)})
    if not own_sockets or not sources:
        return mounts, []
    real_paths = await env.files.resolve_sockets(sources)
    other_engine_sockets = (
        [] if is_task else [path for path, real in real_paths.items() if real not in own_sockets]
    )
    sources_to_replace = {
        path
        for path in sources
        if path not in other_engine_sockets and real_paths.get(path) not in own_sockets
    }
    redirected = [
        redirect_socket_mount(mount, own_sockets[0])
        if is_docker_socket(mount) and mount.source in sources_to_replace
        else mount
        for mount in mounts
    ]
    return redirected, [
        format_other_engine_warning(path, own_sockets[0]) for path in other_engine_sockets
    ]


async def remount_api_sockets(env: ContainersEnv, record: ContainerRecord) -> None:
    """Replace the previous daemon's socket in a running container with the current one.

    A bind mount refers to an inode, and the daemon creates a new socket inode at every startup.
    """
    own_sockets = env.settings.current.api_sockets
    binds = [mount for mount in record.mounts if may_be_api_socket(mount, own_sockets)]
    if not binds:
        return
    sockets = await env.files.resolve_sockets([mount.source for mount in binds])
    for mount in binds:
        if sockets.get(mount.source) in own_sockets:
            await _remount(env, record, mount)


async def remount_limited_socket(env: ContainersEnv, record: ContainerRecord) -> None:
    """Remount a task's limited (restricted-access) API socket after this daemon recreates it."""
    for mount in filter(is_limited_socket, record.mounts):
        await _remount(env, record, mount)


async def _remount(env: ContainersEnv, record: ContainerRecord, mount: MountRecord) -> None:
    try:
        await env.files.remount_socket(
            record.state.pid, mount.source, mount.destination, read_only=mount.read_only
        )
    except Internal as error:
        log.warning(
            "container.api_socket_stale",
            container_id=record.id,
            reason=f"{error.message}: restart the container",
        )
