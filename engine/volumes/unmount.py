"""Unmount a volume after a container's exit."""

from __future__ import annotations

from engine.core.volume import DRIVER
from engine.volumes.env import VolumesEnv


async def unmount(env: VolumesEnv, name: str, container_id: str) -> None:
    """Undo `mount`; the last container's exit unmounts the device. Idempotent."""
    async with env.store.lock(name):
        if not env.store.remove_mount(name, container_id):
            return
        record = env.store.find(name)
        if record is not None and record.options and not env.store.active_mounts(name):
            await env.disk.unmount(name)
        attributes = {"container": container_id, "driver": DRIVER}
        env.events.publish(
            "volume", "unmount", name, attributes, owner=record.stack if record else ""
        )
