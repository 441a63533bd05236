"""Mount a volume for a starting container."""

from __future__ import annotations

from pathlib import Path

from engine.core.volume import DRIVER
from engine.volumes.env import VolumesEnv


async def mount(env: VolumesEnv, name: str, container_id: str, destination: str = "") -> Path:
    """Mount the device in the volume's options, if any, and return the path of its content.

    Idempotent per container, so that a restarted daemon can repeat it for running containers.
    Errors:  NoSuchVolume; Internal with the kernel's error.
    """
    async with env.store.lock(name):
        record = env.store.get(name)
        await env.disk.mount(name, record.options)
        if container_id not in env.store.active_mounts(name):
            env.store.add_mount(name, container_id)
            attributes = {"container": container_id, "driver": DRIVER}
            if destination:
                attributes |= {"destination": destination, "propagation": "", "read/write": "true"}
            env.events.publish("volume", "mount", name, attributes, owner=record.stack)
    return env.disk.mountpoint(name)
