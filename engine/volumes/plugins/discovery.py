"""Maintain the records of plugin volumes, and discover volumes created outside this daemon.

A record reserves its name while the plugin is down, and keeps the plugin from being disabled. A
record is *tentative* if its volume was only discovered, or is being created or removed. Only
tentative records are ever dropped automatically: a plugin that has lost a volume may be restored
from a backup.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final

import structlog
from msgspec.structs import replace

from engine.core.volume import is_same_driver
from engine.ports.plugins import Plugin, PluginNotFound
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins.client import VolumePlugin, connect
from engine.volumes.plugins.core.protocol import PluginVolume, is_valid_name
from engine.volumes.record import VolumeRecord, format_created
from skep.api.errors import NotFound, SkepError, Unavailable
from skep.process.times import from_api_time

log = structlog.get_logger(__name__)

# Keep this short, because these calls delay requests that may have nothing to do with the plugin.
_TIMEOUT_S: Final = 5.0


async def discover(env: VolumesEnv, plugins: Sequence[Plugin], name: str) -> VolumeRecord | None:
    """Search all plugins for a volume that has no record. The caller holds the volume's lock."""

    async def probe(plugin: VolumePlugin) -> VolumeRecord | None:
        try:
            if volume := await plugin.find(name):
                return _build_record(env, plugin, await plugin.get_scope(), name, volume)
        except SkepError as error:
            log.warning("volume.plugin_skipped", volume=name, reason=error.message)
        return None

    if not is_valid_name(name):
        return None
    records = await asyncio.gather(*(probe(VolumePlugin(p, _TIMEOUT_S)) for p in plugins))
    if record := next(filter(None, records), None):
        await env.store.put(record)
    return record


async def confirm(env: VolumesEnv, record: VolumeRecord) -> VolumeRecord | None:
    """Return the record if its plugin still has the volume; otherwise drop it and return None.

    The caller holds the volume's lock. Raises VolumeLost if the volume is gone but the record must
    be kept. Errors from the plugin are propagated.
    """
    plugin = await connect_to_plugin(env, record)
    if await plugin.find(record.name, is_expected=True) is not None:
        return record
    if not may_forget(env, record):
        raise VolumeLost(record)
    await forget(env, record)
    return None


async def list_mountpoints(
    env: VolumesEnv, plugins: Sequence[Plugin]
) -> tuple[dict[str, str], list[str]]:
    """Return the host paths of plugin volumes by name, and a warning for each failed plugin.

    For a plugin that is down, the result only includes volumes that this node has created or used.
    """
    paths: dict[str, str] = {}
    failures: dict[str, str] = {}

    async def add(plugin: Plugin) -> None:
        try:
            paths.update(await _sync(env, VolumePlugin(plugin, _TIMEOUT_S)))
        except SkepError as error:
            failures[plugin.name] = error.message

    await asyncio.gather(*map(add, plugins))
    reachable = [plugin.name for plugin in plugins if plugin.name not in failures]
    for record in env.store.list_plugin_volumes():
        is_listed = any(is_same_driver(record.driver, name) for name in reachable)
        if not (is_listed or record.is_tentative or record.removing):
            paths[record.name] = ""
            failures.setdefault(record.driver, f"the plugin {record.driver} is not available")
    return paths, sorted(failures.values())


async def _sync(env: VolumesEnv, plugin: VolumePlugin) -> dict[str, str]:
    """Sync the tentative records with a plugin's volume list; return its volumes' paths."""
    volumes, store = await plugin.list(), env.store
    if unknown := [name for name in volumes if store.find_any(name) is None]:
        scope = await plugin.get_scope()
        await store.add_unknown(
            _build_record(env, plugin, scope, name, volumes[name]) for name in unknown
        )
    owned = {}
    for name in [record.name for record in store.list_plugin_volumes()]:
        record = store.unfiltered.find(name)
        if record is None or not is_same_driver(record.driver, plugin.name):
            continue
        if name in volumes:
            owned[name] = volumes[name]
        elif may_forget(env, record) and not store.is_busy(name):
            async with store.lock(name):
                await forget(env, record)
    return dict(zip(owned, await plugin.locate([*owned.values()]), strict=True))


def _build_record(
    env: VolumesEnv, plugin: VolumePlugin, scope: str, name: str, volume: PluginVolume
) -> VolumeRecord:
    created = format_created(env.clock.now_ns())
    with suppress(ValueError, OverflowError):
        created = format_created(from_api_time(volume.CreatedAt) or env.clock.now_ns())
    return VolumeRecord(
        name=name, created=created, driver=plugin.name, scope=scope, is_tentative=True
    )


class VolumePluginAway(Unavailable):
    """The plugin of a recorded volume is not running. A restart policy retries after this error."""

    def __init__(self, record: VolumeRecord) -> None:
        super().__init__(
            f"the volume {record.name} needs the plugin {record.driver}, which is not available: "
            f"start or enable it, or forget the volume with `docker volume rm -f {record.name}`"
        )


class VolumeLost(NotFound):
    """The plugin is reachable, but no longer has a recorded volume."""

    def __init__(self, record: VolumeRecord) -> None:
        super().__init__(
            f"get {record.name}: no such volume: the plugin {record.driver} no longer has it; "
            f"create it again with that driver, or use `docker volume rm {record.name}`"
        )


async def connect_to_plugin(env: VolumesEnv, record: VolumeRecord) -> VolumePlugin:
    """Return the client for the plugin that provides a recorded volume. Errors: Unavailable."""
    try:
        return await connect(env, record.driver)
    except PluginNotFound as error:
        raise VolumePluginAway(record) from error


async def update(env: VolumesEnv, name: str, **changes: Any) -> VolumeRecord:
    """Update fields of the stored record, which may be newer than the caller's copy."""
    current = env.store.find_any(name)
    assert current is not None
    record = replace(current, **changes)
    if record != current:
        await env.store.put(record)
    sync_plugin_ref(env, record)
    return record


def sync_plugin_ref(env: VolumesEnv, record: VolumeRecord) -> None:
    """Hold a reference to a volume's plugin, or release it if the record is tentative."""
    assert env.plugins is not None
    acquire_or_release = env.plugins.release if record.is_tentative else env.plugins.acquire
    acquire_or_release(record.driver, f"volume {record.name}")


async def forget(env: VolumesEnv, record: VolumeRecord) -> None:
    """Drop a record without calling the plugin."""
    await env.store.drop(record.name)
    sync_plugin_ref(env, replace(record, is_tentative=True))


def may_forget(env: VolumesEnv, record: VolumeRecord) -> bool:
    """Return whether a record may be dropped once its plugin no longer has the volume."""
    return record.is_tentative and not env.store.references(record.name)
