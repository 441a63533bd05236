"""Maintain the records of plugins' volumes, and keep the plugins that they need enabled.

A record reserves its name while the plugin is down. Only a tentative record is ever dropped
automatically: a plugin that has lost a volume may be restored from a backup.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from engine.plugins.volumes.client import VolumePlugin, connect
from engine.ports.plugins import PluginNotFound
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord
from skep.api.errors import NotFound, Unavailable


class VolumePluginAway(Unavailable):
    """The plugin of a recorded volume is not running. A restart policy retries after this error."""

    def __init__(self, record: VolumeRecord) -> None:
        super().__init__(
            f"the volume {record.name} needs the plugin {record.driver}, which is not available: "
            f"start or enable it, or forget the volume with `docker volume rm -f {record.name}`"
        )


class VolumeLost(NotFound):
    """A plugin answers, but does not have a recorded volume."""

    def __init__(self, record: VolumeRecord) -> None:
        super().__init__(
            f"get {record.name}: no such volume: the plugin {record.driver} no longer has it; "
            f"create it again with that driver, or use `docker volume rm {record.name}`"
        )


async def connect_to_owner(env: VolumesEnv, record: VolumeRecord) -> VolumePlugin:
    """Return the client of a recorded volume's plugin. Errors: Unavailable."""
    try:
        return await connect(env, record.driver)
    except PluginNotFound as error:
        raise VolumePluginAway(record) from error


async def update(env: VolumesEnv, name: str, **changes: Any) -> VolumeRecord:
    """Change fields of the current record, which may be newer than the caller's."""
    current = env.store.find_any(name)
    assert current is not None
    record = replace(current, **changes)
    if record != current:
        await env.store.put(record)
    hold_plugin(env, record)
    return record


def hold_plugin(env: VolumesEnv, record: VolumeRecord) -> None:
    """Keep a managed plugin enabled while this node has created or used one of its volumes."""
    assert env.plugins is not None
    change = env.plugins.release if record.is_tentative else env.plugins.acquire
    change(record.driver, f"volume {record.name}")


async def forget(env: VolumesEnv, record: VolumeRecord) -> None:
    """Drop a record, without a call to the plugin."""
    await env.store.drop(record.name)
    hold_plugin(env, replace(record, is_tentative=True))


def may_forget(env: VolumesEnv, record: VolumeRecord) -> bool:
    """Return whether a record may be dropped once its plugin no longer has the volume."""
    return record.is_tentative and not env.store.references(record.name)
