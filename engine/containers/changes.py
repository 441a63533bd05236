"""List the changes to a container's filesystem, for `docker diff`."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.rootfs_view import ensure_working_directory
from engine.containers.user_namespace import get_export_id_maps
from engine.ports.archiver import LayerPaths
from skep.api.types.containers import FilesystemChange

# Mount points that the engine creates when a container starts. They do not count as changes.
_MOUNT_POINTS = (
    "/.dockerenv", "/dev", "/dev/console", "/dev/mqueue", "/dev/pts", "/dev/shm",  # noqa: S108  (mount points)
    "/etc", "/etc/mtab",
    "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/proc", "/run", "/run/secrets", "/sbin",
    "/sbin/docker-init", "/sys", "/sys/fs", "/sys/fs/cgroup",
)  # fmt: skip


async def changes(env: ContainersEnv, ref: str) -> list[FilesystemChange] | None:
    """Return the changes, directories before their content; None if there are none.

    Errors:  NoSuchContainer.
    """
    record = env.store.resolve(ref)
    await ensure_working_directory(env, record)
    file_changes = await env.archiver.changes(layer_paths(env, record))
    return [FilesystemChange(change.path, change.kind) for change in file_changes] or None


def layer_paths(env: ContainersEnv, record: ContainerRecord) -> LayerPaths:
    """Return the paths of a container's writable layer and of its image's layers."""
    upper, lowers = env.images.snapshotter.rootfs_paths(record.id, record.chain_ids)
    return LayerPaths(upper, lowers, _MOUNT_POINTS, get_export_id_maps(env))
