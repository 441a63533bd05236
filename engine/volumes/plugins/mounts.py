"""Mount and unmount plugin volumes, pairing every Mount call with an Unmount.

    no entry ──► mounts[id] = "" ──Mount──► mounts[id] = path ──Unmount──► no entry

An entry of the record's `mounts` is stale if its container does not have the volume mounted: the
daemon was killed, the machine rebooted, or the plugin was down. A background task unmounts it.
The callers of these functions hold the volume's lock.
"""

from __future__ import annotations

import asyncio
import itertools
from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog

from engine.ports.plugins import PluginRefused
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins.client import VolumePlugin
from engine.volumes.plugins.discovery import VolumeLost, connect_to_plugin, forget, update
from engine.volumes.record import VolumeRecord
from skep.api.errors import SkepError
from skep.process.backoff import Backoff

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(initial_s=0.5, max_s=30.0)
# A plugin rejects an Unmount while the Mount is still running, so retry for about two minutes.
_MAX_UNMOUNT_RETRIES: Final = 9


async def mount(env: VolumesEnv, record: VolumeRecord, container_id: str) -> Path:
    """Mount a volume for a container, and return its path."""
    name, plugin = record.name, await connect_to_plugin(env, record)
    if await plugin.find(name, is_expected=True) is None:
        raise VolumeLost(record)
    # Unmount stale entries first: a reference-counting plugin would apply a late Unmount to the
    # new mount.
    await unmount_stale(env, plugin, record)
    try:
        await _set_mount(env, name, container_id, "")
        path = await plugin.mount(name, container_id)
        await _set_mount(env, name, container_id, path)
    except PluginRefused:
        await _set_mount(env, name, container_id, None)
        raise
    except BaseException:
        start_repair(env, name)
        raise
    return Path(path)


async def unmount(env: VolumesEnv, record: VolumeRecord, container_id: str) -> None:
    """Unmount a volume now, or as soon as its plugin is reachable."""
    try:
        await _unmount(env, await connect_to_plugin(env, record), record.name, container_id)
    except SkepError as error:
        log.warning("volume.unmount_deferred", volume=record.name, reason=error.message)
        start_repair(env, record.name)
    except asyncio.CancelledError:
        start_repair(env, record.name)
        raise


async def unmount_stale(
    env: VolumesEnv, plugin: VolumePlugin, record: VolumeRecord, *, may_retry: bool = False
) -> None:
    """Unmount a volume's stale entries.

    With `may_retry`, raise if the plugin rejects the Unmount for a Mount that has not finished.
    """
    for container_id in list_stale_mounts(env, record):
        must_succeed = may_retry and not record.mounts[container_id]
        await _unmount(env, plugin, record.name, container_id, must_succeed=must_succeed)


def list_stale_mounts(env: VolumesEnv, record: VolumeRecord) -> list[str]:
    """Return the ids of the containers that still need an Unmount call."""
    return sorted(record.mounts.keys() - env.store.active_mounts(record.name))


def start_repair(env: VolumesEnv, name: str) -> None:
    """Finish a volume's pending unmounts and pending removal, if any, in the background."""
    if name not in env.repairs:
        env.repairs[name] = asyncio.create_task(_repair(env, name), name=f"volume.repair:{name}")


async def _repair(env: VolumesEnv, name: str) -> None:
    try:
        for attempt in itertools.count(1):
            try:
                async with env.store.lock(name):
                    await _try_repair(env, name, attempt)
            except SkepError as error:
                if attempt == 1:
                    log.warning("volume.repair_deferred", volume=name, reason=error.message)
                await env.clock.sleep(_BACKOFF.delay_s(attempt, 0.0))
            else:
                return
    finally:
        del env.repairs[name]


async def _try_repair(env: VolumesEnv, name: str, attempt: int) -> None:
    record = env.store.find_any(name)
    if record is None or record.is_local:
        return
    plugin = await connect_to_plugin(env, record)
    await unmount_stale(env, plugin, record, may_retry=attempt <= _MAX_UNMOUNT_RETRIES)
    if env.store.find(name) is None:  # `find` hides volumes that are marked for removal
        try:
            await plugin.remove(name)
        except PluginRefused as error:
            log.warning("volume.not_deleted", volume=name, reason=error.message)
        await forget(env, record)


async def _unmount(
    env: VolumesEnv,
    plugin: VolumePlugin,
    name: str,
    container_id: str,
    *,
    must_succeed: bool = False,
) -> None:
    with suppress(SkepError):  # container teardown retries this and reports any error
        await env.pins.release(container_id)  # a subpath bind mount would keep the device busy
    try:
        await plugin.unmount(name, container_id)
    except PluginRefused as error:
        if must_succeed:
            raise
        # Drop the entry anyway: a restarted plugin no longer knows about the mount.
        log.warning("volume.unmount_refused", volume=name, reason=error.message)
    await _set_mount(env, name, container_id, None)


async def _set_mount(env: VolumesEnv, name: str, container_id: str, path: str | None) -> None:
    record = env.store.find_any(name)
    assert record is not None
    paths = {**record.mounts, container_id: path}
    mounts = {id_: path for id_, path in paths.items() if path is not None}
    await update(env, name, mounts=mounts, is_tentative=False)
