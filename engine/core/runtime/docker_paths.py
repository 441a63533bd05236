"""Redirect bind mounts of `/var/lib/docker` to Skep's data root."""

from __future__ import annotations

from pathlib import PurePosixPath

from msgspec.structs import replace

from engine.core.runtime.mount_record import MountRecord, with_data_root_propagation
from skep.api.data_root import DOCKER_DATA_ROOT, JSON_LOGS_DIRECTORY, has_counterpart


def redirect_mounts(
    mounts: list[MountRecord], data_root: PurePosixPath, *, has_json_logs: bool
) -> list[MountRecord]:
    """Return the mounts with Skep's directories in place of Docker's, parents first."""
    if data_root.is_relative_to(DOCKER_DATA_ROOT):
        return mounts
    containers = data_root / (JSON_LOGS_DIRECTORY if has_json_logs else "containers")
    by_destination = {mount.destination: mount for mount in mounts}
    for mount in mounts:
        if mount.kind != "bind" or not has_counterpart(mount.source):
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
            inner = f"{mount.destination}/containers"
            by_destination.setdefault(
                inner, replace(redirected, source=str(containers), destination=inner)
            )
    return sorted(by_destination.values(), key=lambda mount: mount.destination.count("/"))
