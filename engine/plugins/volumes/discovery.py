"""Discover volumes that exist in a plugin but have no record, and add tentative records."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import structlog

from engine.core.volume import is_same_driver
from engine.plugins.volumes.client import VolumePlugin
from engine.plugins.volumes.core.protocol import PluginVolume, is_valid_name
from engine.plugins.volumes.records import VolumeLost, connect_to_owner, forget, may_forget
from engine.ports.plugins import Plugin
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord, format_created
from skep.api.errors import SkepError
from skep.process.times import from_api_time

log = structlog.get_logger(__name__)

# Short, because these calls delay requests that may have nothing to do with the plugin.
_TIMEOUT_S: Final = 5.0


async def discover(env: VolumesEnv, plugins: Sequence[Plugin], name: str) -> VolumeRecord | None:
    """Ask all plugins for a volume that has no record. The caller holds the volume's lock."""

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
    """Return a record if its plugin has the volume; None if the name is free again.

    The caller holds the volume's lock. Errors: VolumeLost; the plugin's errors.
    """
    plugin = await connect_to_owner(env, record)
    if await plugin.find(record.name, is_expected=True) is not None:
        return record
    if not may_forget(env, record):
        raise VolumeLost(record)
    await forget(env, record)
    return None


async def list_mountpoints(
    env: VolumesEnv, plugins: Sequence[Plugin]
) -> tuple[dict[str, str], list[str]]:
    """Return the plugins' volumes with their paths, and warnings.

    For a plugin that is down, these are the volumes that this node has created or used.
    """
    paths: dict[str, str] = {}
    failures: dict[str, str] = {}

    async def add(plugin: Plugin) -> None:
        try:
            paths.update(await _sync(env, VolumePlugin(plugin, _TIMEOUT_S)))
        except SkepError as error:
            failures[plugin.name] = error.message

    await asyncio.gather(*map(add, plugins))
    answered = [plugin.name for plugin in plugins if plugin.name not in failures]
    for record in env.store.list_plugin_volumes():
        is_listed = any(is_same_driver(record.driver, name) for name in answered)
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
        record = store.whole.find(name)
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
