"""Create a volume, or return the existing volume with that name; add labels to a volume."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from msgspec.structs import replace

from engine.core.volume import (
    ANONYMOUS_LABEL,
    DRIVER,
    PLUGIN_CAPABILITY,
    check_name,
    check_options,
    is_plugin,
    is_same_driver,
)
from engine.volumes.driver import find_in_any_driver, get_driver
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins import discovery
from engine.volumes.record import VolumeRecord, format_created
from engine.volumes.recovery import save_note
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.ids import new_id


class VolumeNameTaken(Conflict):
    """Another driver has a volume with this name."""

    def __init__(self, name: str, driver: str) -> None:
        super().__init__(
            f"create {name}: driver '{driver}' already has volume '{name}': volume name must be "
            "unique"
        )


async def create(
    env: VolumesEnv,
    name: str = "",
    *,
    driver: str = "",
    options: Mapping[str, str] | None = None,
    labels: Mapping[str, str] | None = None,
    owner: str = "",
) -> VolumeRecord:
    """Return the named volume, creating it if necessary; without a name, create an anonymous one.

    As in Docker, an existing volume is returned unchanged, and `labels` and `options` are ignored.
    If `driver` is empty, an existing volume of any driver matches, and a new volume uses `local`.

    Errors:  InvalidArgument (name, options), NoSuchVolumeDriver, VolumeNameTaken,
             VolumeDirectoryNotEmpty, Internal; a plugin's errors.
    """
    if not name:
        name = new_id()
        labels = {**(labels or {}), ANONYMOUS_LABEL: ""}
    if not is_plugin(driver):
        _validate(name, options or {})
    elif env.plugins is not None:
        with suppress(NotFound):  # a missing plugin is reported below, by the volume driver
            driver = (await env.plugins.get(driver, PLUGIN_CAPABILITY)).name  # resolve id to name
    requested = VolumeRecord(
        name=name,
        created=format_created(env.clock.now_ns()),
        labels=None if labels is None else dict(labels),
        options=dict(options or {}),
        owner=owner,
        driver=driver or DRIVER,
    )
    async with env.store.lock(name):
        existing = await _find_existing(env, requested, driver)
        if existing is not None and not driver:
            return existing
        if existing is not None and not is_same_driver(existing.driver, driver):
            raise VolumeNameTaken(name, existing.driver)
        record = await get_driver(env, requested).create(requested)
    if record is not existing:
        env.events.publish("volume", "create", name, {"driver": record.driver}, owner=record.stack)
    return record


async def _find_existing(
    env: VolumesEnv, requested: VolumeRecord, driver: str
) -> VolumeRecord | None:
    record = env.store.find(requested.name)
    if record is None:
        search_plugins = not driver and ANONYMOUS_LABEL not in (requested.labels or {})
        return await find_in_any_driver(env, requested.name) if search_plugins else None
    if record.is_local or is_same_driver(record.driver, driver):
        return record
    return await discovery.confirm(env, record)


def _validate(name: str, options: Mapping[str, str]) -> None:
    try:
        check_name(name)
        check_options(options)
    except InvalidArgument as error:
        raise InvalidArgument(f"create {name}: {error.message}") from error


async def recreate_directory(env: VolumesEnv, name: str) -> None:
    """Give a volume with a home an empty directory, if it has lost its own. Errors: Internal."""
    async with env.store.lock(name):
        if (record := env.store.find(name)) is not None and record.is_local and record.is_claimed:
            await env.disk.create(name)


async def add_labels(env: VolumesEnv, name: str, labels: Mapping[str, str]) -> None:
    """Add or overwrite labels of a volume. Errors: NoSuchVolume."""
    async with env.store.lock(name):
        record = env.store.get(name)
        merged = {**(record.labels or {}), **labels}
        if merged != record.labels:
            await env.store.put(replace(record, labels=merged))
            await save_note(env, env.store.get(name))


async def remove_label(env: VolumesEnv, name: str, key: str) -> None:
    """Remove a label of a volume, if it has it. Errors: NoSuchVolume."""
    async with env.store.lock(name):
        record = env.store.get(name)
        labels = {other: value for other, value in (record.labels or {}).items() if other != key}
        await env.store.put(replace(record, labels=labels or None))
        await save_note(env, env.store.get(name))
