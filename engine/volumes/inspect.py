"""List and inspect volumes, and measure their disk usage."""

from __future__ import annotations

from msgspec import UNSET
from msgspec.structs import replace

from engine.core.volume import LIST_KEYS, PLUGIN_CAPABILITY, is_plugin, is_same_driver, matches_name
from engine.volumes.driver import find_in_any_driver, get_driver
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins import discovery
from engine.volumes.record import VolumeRecord
from skep.api.errors import NotFound
from skep.api.filters import Filters, passes_label_filters
from skep.api.types.volumes import Volume, VolumeListResponse, VolumeUsage


async def list_volumes(env: VolumesEnv, filters: Filters) -> VolumeListResponse:
    """Return the volumes that match the filters, sorted by name. Errors: InvalidFilter."""
    filters.check(LIST_KEYS)
    dangling = filters.flag("dangling")
    drivers = filters.get("driver", ())
    includes_plugins = not drivers or any(map(is_plugin, drivers))
    paths, warnings = await _list_plugin_mountpoints(env) if includes_plugins else ({}, [])
    volumes = [
        to_api(env, record)
        for record in env.store.all()
        if (record.is_local or record.name in paths)
        and (not drivers or any(is_same_driver(record.driver, driver) for driver in drivers))
        and matches_name(filters, record.name)
        and passes_label_filters(record.labels or {}, filters)
        and (dangling is None or dangling != bool(env.store.references(record.name)))
    ]
    return VolumeListResponse(
        [replace(volume, Mountpoint=volume.Mountpoint or paths[volume.Name]) for volume in volumes],
        warnings or None,
    )


async def _list_plugin_mountpoints(env: VolumesEnv) -> tuple[dict[str, str], list[str]]:
    plugins = [] if env.plugins is None else await env.plugins.list(PLUGIN_CAPABILITY)
    if not plugins and not env.store.list_plugin_volumes():
        return {}, []
    return await discovery.list_mountpoints(env, plugins)


async def measure_volumes(env: VolumesEnv) -> list[Volume]:
    """Return every local volume with its size in bytes and its reference count."""
    volumes: list[Volume] = []
    for record in env.store.list_local():
        size = await env.disk.usage(record.name)
        usage_data = VolumeUsage(RefCount=len(env.store.references(record.name)), Size=size)
        volumes.append(to_api(env, record, usage_data))
    return volumes


async def inspect(env: VolumesEnv, name: str) -> Volume:
    """Return a volume's API object. Errors: NotFound; a plugin's errors."""
    await discover(env, name)
    record = env.store.get(name)
    return await get_driver(env, record).inspect(record, to_api(env, record))


async def discover(env: VolumesEnv, name: str) -> bool:
    """Look up an unknown volume in the plugins and record it; return whether the volume exists."""
    if env.store.find_any(name) is None:
        async with env.store.lock(name):
            await find_in_any_driver(env, name)
    return env.store.find(name) is not None


async def has_volume(env: VolumesEnv, name: str) -> bool:
    """Return whether a volume with this name exists in any driver, and still has its directory.

    Errors:  the plugin's errors.
    """
    try:
        await inspect(env, name)
    except NotFound:
        return False
    record = env.store.find(name)
    return record is None or not record.is_local or await env.disk.has_directory(name)


def to_api(env: VolumesEnv, record: VolumeRecord, usage: VolumeUsage | None = None) -> Volume:
    """Convert a record to its API object, including `usage` if given."""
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
