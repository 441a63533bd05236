"""Recognize and replace Docker's API socket in bind mounts."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePosixPath

from msgspec.structs import replace

from engine.core.runtime.mount_record import MountRecord

LIMITED_SOCKET_SUFFIX = ".sock"
"""The source path suffix that distinguishes a task's limited socket from other hidden mounts."""

_DOCKER_SOCKETS = frozenset({"/var/run/docker.sock", "/run/docker.sock"})


def is_docker_socket(mount: MountRecord) -> bool:
    """Return whether a mount's source is the usual path of Docker's API socket."""
    return mount.kind == "bind" and mount.source in _DOCKER_SOCKETS


def is_limited_socket(mount: MountRecord) -> bool:
    """Return whether a mount is a task's limited socket."""
    return mount.hidden and mount.source.endswith(LIMITED_SOCKET_SUFFIX)


def may_be_socket(mount: MountRecord, api_sockets: Sequence[str]) -> bool:
    """Return whether a mount's source is named like an API socket.

    The daemon stats only these sources at startup, so that a hung NFS mount cannot block it.
    """
    name = PurePosixPath(mount.source).name
    names = {PurePosixPath(path).name for path in api_sockets}
    return mount.kind == "bind" and not mount.hidden and (name.endswith(".sock") or name in names)


def with_socket(mount: MountRecord, api_socket: str) -> MountRecord:
    """Return the mount with the daemon's API socket as its source."""
    # A directory created in place of a missing socket would keep the daemon from starting.
    return replace(mount, source=api_socket, make_source=False)


def format_other_engine_warning(source: str, api_socket: str) -> str:
    """Return the warning for a container that mounts the socket of another engine."""
    return (
        f"{source} is the socket of another engine on this host, so the container will not see "
        f"Skep's containers: mount {api_socket} to reach Skep"
    )
