"""A container's use of a volume: reference it, mount it, populate it, and unmount it."""

from __future__ import annotations

from pathlib import Path

from engine.volumes.driver import get_driver
from engine.volumes.env import VolumesEnv, mountpoint


def acquire(env: VolumesEnv, name: str, container_id: str) -> None:
    """Protect the volume from removal until `release`.

    The reference is kept only in memory, so restoring the container acquires it again at startup.

    Errors:  NoSuchVolume.
    """
    env.store.get(name)  # raises if the volume does not exist
    env.store.acquire(name, container_id)


def release(env: VolumesEnv, name: str, container_id: str) -> None:
    """Undo `acquire`; does nothing if the volume was not acquired."""
    env.store.release(name, container_id)


async def mount(env: VolumesEnv, name: str, container_id: str, destination: str = "") -> Path:
    """Mount a volume with its driver, and return the path of its content.

    Idempotent per container, so that a restarted daemon can repeat it for running containers.
    Errors:  NoSuchVolume; Internal with the kernel's error; a plugin's errors.
    """
    # Check before taking the lock, which a call to a hung plugin may hold during daemon startup.
    if container_id in env.store.active_mounts(name):
        return mountpoint(env, name, container_id)
    async with env.store.lock(name):
        record = env.store.get(name)
        path = await get_driver(env, record).mount(record, container_id)
        env.store.add_mount(name, container_id)
    attributes = {"container": container_id, "driver": record.driver}
    if destination:
        attributes |= {"destination": destination, "propagation": "", "read/write": "true"}
    env.events.publish("volume", "mount", name, attributes, owner=record.stack)
    return path


async def unmount(env: VolumesEnv, name: str, container_id: str) -> None:
    """Undo `mount`; the last container's exit unmounts the device. Idempotent."""
    if container_id not in env.store.active_mounts(name):
        return  # don't wait for the lock, which a call to a hung plugin may hold
    async with env.store.lock(name):
        record = env.store.find(name)
        try:
            if record is None or container_id not in env.store.active_mounts(name):
                return
            await get_driver(env, record).unmount(record, container_id)
        finally:
            env.store.remove_mount(name, container_id)
    attributes = {"container": container_id, "driver": record.driver}
    env.events.publish("volume", "unmount", name, attributes, owner=record.stack)


def has_plugin_mounts(env: VolumesEnv, container_id: str) -> bool:
    """Return whether a plugin still has a volume mounted for a container."""
    return any(container_id in record.mounts for record in env.store.list_plugin_volumes())


async def copy_up(
    env: VolumesEnv,
    container_root: Path,
    destination: str,
    volume: str,
    subpath: str = "",
) -> None:
    """If the volume is empty, fill it with the content of `destination` in the container's rootfs.

    Call it after mounting the volume and the rootfs, and before starting the container.
    Errors:  NoSuchVolume, Internal.
    """
    async with env.store.lock(volume):
        record = env.store.get(volume)
        await get_driver(env, record).copy_up(record, container_root, destination, subpath)
