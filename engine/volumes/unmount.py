"""Unmount a volume after a container's exit."""

from __future__ import annotations

from engine.volumes.driver import get_driver
from engine.volumes.env import VolumesEnv


async def unmount(env: VolumesEnv, name: str, container_id: str) -> None:
    """Undo `mount`; the last container's exit unmounts the device. Idempotent."""
    if container_id not in env.store.active_mounts(name):
        return  # without waiting for the lock, which a call to a hanging plugin may hold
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
