"""Mount a volume for a starting container."""

from __future__ import annotations

from pathlib import Path

from engine.volumes.driver import get_driver
from engine.volumes.env import VolumesEnv, mountpoint


async def mount(env: VolumesEnv, name: str, container_id: str, destination: str = "") -> Path:
    """Mount a volume with its driver, and return the path of its content.

    Idempotent per container, so that a restarted daemon can repeat it for running containers.
    Errors:  NoSuchVolume; Internal with the kernel's error; a plugin's errors.
    """
    # Not under the lock, which a call to a hanging plugin may hold while the daemon starts.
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
