"""Measure the disk usage of volumes."""

from __future__ import annotations

from engine.volumes.env import VolumesEnv
from engine.volumes.inspect import to_api
from skep.api.types.volumes import Volume, VolumeUsage


async def usage(env: VolumesEnv) -> list[Volume]:
    """Return every local volume with its size in bytes and its reference count."""
    volumes: list[Volume] = []
    for record in env.store.list_local():
        size = await env.disk.usage(record.name)
        usage_data = VolumeUsage(RefCount=len(env.store.references(record.name)), Size=size)
        volumes.append(to_api(env, record, usage_data))
    return volumes
