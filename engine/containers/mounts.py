"""Mount a container's volumes, and find the host paths of its mounts."""

from __future__ import annotations

from pathlib import Path

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.runtime.core.mount_record import MountRecord
from engine.volumes.env import mountpoint
from engine.volumes.mount import copy_up
from engine.volumes.mount import mount as mount_volume

# To "pin" a mount source is to mount it at a numbered, per-container mount point on the host.
# Subpaths use the mount's index as the number, and images use the index plus this offset.
_IMAGE_PIN_OFFSET = 10_000
_INIT_PIN_INDEX = 2 * _IMAGE_PIN_OFFSET


async def prepare_mounts(env: ContainersEnv, record: ContainerRecord, root: Path) -> None:
    """Mount the volumes of a container, and populate new volumes from its mounted rootfs.

    Missing host directories of `-v` bind mounts are recreated, as in Docker.
    Errors:  NoSuchVolume, Internal.
    """
    to_create = [
        mount.source for mount in record.mounts if mount.kind == "bind" and mount.make_source
    ]
    if to_create:
        await env.files.make_directories(to_create)
    if record.host_config.IpcMode == "shareable":
        await env.files.mount_shm(record.id, record.host_config.ShmSize)
    for mount in record.mounts:
        if mount.kind != "volume":
            continue
        await mount_volume(env.volumes, mount.volume, record.id, mount.destination)
        if mount.copy_up:
            await copy_up(env.volumes, root, mount.destination, mount.volume, mount.subpath)


async def resolve_sources(env: ContainersEnv, record: ContainerRecord) -> dict[str, str]:
    """Map the destination of each bind, volume and image mount to its source path on the host.

    A subpath of a volume or image is pinned by a bind mount until `release_mounts`. Otherwise
    another container could swap it for a symlink before the runtime mounts it (TOCTOU).

    For an untrusted container, the source of a read-only bind mount is first pinned read-only on
    the host. runc resolves the destination a second time to remount it read-only, and symlinks in
    the container could redirect that lookup.

    Errors:  NotFound, InvalidArgument (a subpath that is missing or escapes), Internal.
    """
    sources: dict[str, str] = {}
    for index, mount in enumerate(record.mounts):
        match mount.kind:
            case "bind" if mount.hidden and _is_untrusted(env, record):
                sources[mount.destination] = await _pin_secrets_dir(env, record.id, index, mount)
            case "bind" if _needs_read_only_pin(mount) and _is_untrusted(env, record):
                pinned = await env.volumes.pins.pin_read_only(
                    record.id, index, mount.source, is_recursive=not mount.non_recursive
                )
                sources[mount.destination] = str(pinned)
            case "bind":
                sources[mount.destination] = mount.source
            case "volume":
                base = mountpoint(env.volumes, mount.volume, record.id)
                sources[mount.destination] = await _pin_subpath(env, record.id, index, mount, base)
            case "image":
                image_root = await env.volumes.pins.create_mount_point(
                    record.id, _IMAGE_PIN_OFFSET + index
                )
                await env.images.snapshotter.mount_view(
                    mount.chain_ids, image_root, get_mount_label(env, record)
                )
                sources[mount.destination] = await _pin_subpath(
                    env, record.id, index, mount, image_root
                )
    return sources


def get_mount_label(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return the SELinux label of a container's files; "" if SELinux is not in use."""
    return record.mount_label if env.selinux else ""


async def pin_init(env: ContainersEnv, record: ContainerRecord, path: str) -> str:
    """Return the init binary's mount source, which is pinned read-only if access is restricted.

    The binary is pinned even for an administrator's container, because users with cluster-wide
    access can modify that container.
    """
    if not path or not (record.is_restricted or env.scopes.get_policy()):
        return path
    return str(
        await env.volumes.pins.pin_read_only(record.id, _INIT_PIN_INDEX, path, is_recursive=False)
    )


async def release_mounts(env: ContainersEnv, record: ContainerRecord) -> None:
    """Undo the mounts of `resolve_sources` and `pin_init`. Idempotent. Errors: Internal."""
    # Release unconditionally: the policy may have changed since the container started.
    await env.volumes.pins.release(record.id)


def _needs_read_only_pin(mount: MountRecord) -> bool:
    """Return whether a bind mount is recursively read-only, and has no shared propagation."""
    is_shared = mount.propagation in {"shared", "rshared"}
    return mount.read_only and not mount.shallow_read_only and not is_shared


def _is_untrusted(env: ContainersEnv, record: ContainerRecord) -> bool:
    """Return whether a user with restricted access could control the container's file system."""
    scopes = env.scopes.get_index()
    return record.is_restricted or (scopes is not None and record.stack in scopes.by_stack)


async def _pin_secrets_dir(
    env: ContainersEnv, container_id: str, index: int, mount: MountRecord
) -> str:
    """Pin a secrets directory read-only, so that the container cannot plant symlinks in it.

    The agent writes to the directory as root, and would follow them.
    """
    if not await env.files.is_directory(mount.source):
        return mount.source
    pins = env.volumes.pins
    return str(await pins.pin_read_only(container_id, index, mount.source, is_recursive=False))


async def _pin_subpath(
    env: ContainersEnv, container_id: str, index: int, mount: MountRecord, base: Path
) -> str:
    if not mount.subpath:
        return str(base)
    is_rootfs = mount.kind == "image"
    pinned = await env.volumes.pins.pin(container_id, index, base, mount.subpath, is_root=is_rootfs)
    return str(pinned)
