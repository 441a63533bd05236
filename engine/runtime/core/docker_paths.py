"""Redirect bind mounts of Docker's data root and API socket to their Skep equivalents."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import PurePosixPath

from msgspec.structs import replace

from engine.runtime.core.mount_record import MountRecord, with_data_root_propagation
from skep.api.data_root import DOCKER_DATA_ROOT, JSON_LOGS_DIRECTORY, is_redirectable

LIMITED_SOCKET_SUFFIX = ".sock"
"""The source path suffix of a "limited socket": an API socket that gives a task restricted access.

The suffix distinguishes the socket from the other hidden mounts, which the engine adds itself.
"""

_DOCKER_SOCKETS = frozenset({"/var/run/docker.sock", "/run/docker.sock"})


def redirect_mounts(
    mounts: list[MountRecord], data_root: PurePosixPath, *, has_json_logs: bool
) -> list[MountRecord]:
    """Redirect bind mounts of Docker's data root to Skep's; return all mounts, parents first."""
    if data_root.is_relative_to(DOCKER_DATA_ROOT):
        return mounts
    containers = data_root / (JSON_LOGS_DIRECTORY if has_json_logs else "containers")
    by_destination = {mount.destination: mount for mount in mounts}
    for mount in mounts:
        if mount.kind != "bind" or not is_redirectable(mount.source):
            continue
        parts = PurePosixPath(mount.source).relative_to(DOCKER_DATA_ROOT).parts
        is_containers = parts[:1] == ("containers",)
        source = containers.joinpath(*parts[1:]) if is_containers else data_root.joinpath(*parts)
        # The engine owns these directories, so `-v` must not create missing ones.
        redirected = with_data_root_propagation(
            replace(mount, source=str(source), make_source=False), str(data_root)
        )
        by_destination[mount.destination] = redirected
        # Mount the JSON logs over `containers`. Skip this for a shared mount, where it would
        # propagate to the host and hide the engine's own directory.
        if not parts and has_json_logs and not mount.propagation.endswith("shared"):
            logs_destination = f"{mount.destination}/containers"
            by_destination.setdefault(
                logs_destination,
                replace(redirected, source=str(containers), destination=logs_destination),
            )
    return sorted(by_destination.values(), key=lambda mount: mount.destination.count("/"))


def is_docker_socket(mount: MountRecord) -> bool:
    """Return whether a mount's source is the usual path of Docker's API socket."""
    return mount.kind == "bind" and mount.source in _DOCKER_SOCKETS


def is_limited_socket(mount: MountRecord) -> bool:
    """Return whether a mount is a task's limited API socket."""
    return mount.hidden and mount.source.endswith(LIMITED_SOCKET_SUFFIX)


def may_be_api_socket(mount: MountRecord, api_sockets: Sequence[str]) -> bool:
    """Return whether a mount's source is named like an API socket.

    The daemon stats only these sources at startup, so that a hung NFS mount cannot block it.
    """
    name = PurePosixPath(mount.source).name
    names = {PurePosixPath(path).name for path in api_sockets}
    return mount.kind == "bind" and not mount.hidden and (name.endswith(".sock") or name in names)


def redirect_socket_mount(mount: MountRecord, api_socket: str) -> MountRecord:
    """Return the mount with the daemon's API socket as its source."""
    # Never create the source: a directory at the socket's path would keep the daemon from starting.
    return replace(mount, source=api_socket, make_source=False)


def format_other_engine_warning(source: str, api_socket: str) -> str:
    """Return the warning for a container that mounts the socket of another engine."""
    return (
        f"{source} is the socket of another engine on this host, so the container will not see "
        f"Skep's containers: mount {api_socket} to reach Skep"
    )
