"""Inspect a volume."""

from __future__ import annotations

from msgspec import UNSET

from engine.volumes.driver import find_in_any_driver, get_driver
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord
from skep.api.errors import NotFound
from skep.api.types.volumes import Volume, VolumeUsage


async def inspect(env: VolumesEnv, name: str) -> Volume:
    """Return a volume's API object. Errors: NotFound; a plugin's errors."""
    await discover(env, name)
    record = env.store.get(name)
    return await get_driver(env, record).inspect(record, to_api(env, record))


async def discover(env: VolumesEnv, name: str) -> bool:
    """Record the volume with this name, if only a plugin knows it; return whether it exists."""
    if env.store.find_any(name) is None:
        async with env.store.lock(name):
            await find_in_any_driver(env, name)
    return env.store.find(name) is not None


async def has_volume(env: VolumesEnv, name: str) -> bool:
    """Return whether any driver has a volume. Errors: the plugin's errors."""
    try:
        await inspect(env, name)
    except NotFound:
        return False
    return True


def to_api(env: VolumesEnv, record: VolumeRecord, usage: VolumeUsage | None = None) -> Volume:
    """Render a record, with its usage if given."""
    return Volume(
        CreatedAt=record.created,
        Driver=record.driver,
        Labels=record.labels,
        Mountpoint=str(env.disk.mountpoint(record.name)) if record.is_local else "",
        Name=record.name,
        Options=record.options or None,
        Scope=record.scope,
        UsageData=UNSET if usage is None else usage,
    )
