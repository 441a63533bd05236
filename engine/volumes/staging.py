"""Staging volumes, in which a move or a restore prepares new data."""

from __future__ import annotations

from engine.volumes.create import create
from engine.volumes.driver import LocalVolumeDriver
from engine.volumes.env import VolumesEnv
from engine.volumes.record import VolumeRecord
from skep.api.errors import Conflict, Unavailable, Unsupported
from skep.api.ids import short_id
from skep.api.labels.table.services import VOLUME_BACKGROUND, VOLUME_STAGING
from skep.api.types.data.volume_steps import build_staging_name


class UnsupportedVolume(Unsupported):
    """A volume's files are not in the data root."""

    def __init__(self, record: VolumeRecord) -> None:
        place = "the device in its options" if record.is_local else f"the plugin {record.driver}"
        super().__init__(
            f"the volume {record.name} keeps its data in {place}: Skep moves, backs up and "
            "restores only local volumes without options. Use the tools of that storage"
        )


class VolumeMounted(Unavailable):
    """Running containers have a volume that must not change."""

    def __init__(self, name: str, container_ids: list[str]) -> None:
        containers = ", ".join(map(short_id, container_ids))
        super().__init__(
            f"the volume {name} is in use by containers that have not stopped: {containers}"
        )


def get_plain_volume(env: VolumesEnv, name: str) -> VolumeRecord:
    """Return a volume whose files are in the data root. Errors: NoSuchVolume, UnsupportedVolume."""
    record = env.store.get(name)
    if not record.is_local or record.options.get("device"):
        raise UnsupportedVolume(record)
    return record


def check_not_mounted(env: VolumesEnv, name: str) -> None:
    """Check that no running container has a volume. Errors: VolumeMounted."""
    if container_ids := env.store.active_mounts(name):
        raise VolumeMounted(name, container_ids)


async def create_staging(
    env: VolumesEnv,
    operation_id: str,
    index: int,
    owner: str,
    *,
    empty: bool,
    is_background: bool = False,
    name: str = "",
) -> str:
    """Create an operation's nth staging volume unless it exists, and return its name.

    empty:   delete the files of an earlier attempt.
    name:    replaces the usual name.
    Errors:  VolumeMounted, Conflict, and those of `create`.
    """
    name = name or build_staging_name(operation_id, index)
    if empty:
        await _discard(env, name, operation_id)
    labels = {VOLUME_STAGING.name: operation_id}
    labels |= {VOLUME_BACKGROUND.name: "true"} if is_background else {}
    record = await create(env, name, driver="local", labels=labels, owner=owner)
    if record.staging_for != operation_id:
        raise Conflict(f"the volume {name} was not created by this operation: remove it")
    check_not_mounted(env, name)
    return name


async def discard_staging(env: VolumesEnv, operation_id: str) -> None:
    """Delete an operation's staging volumes, despite stopped containers. Errors: VolumeMounted."""
    for record in env.store.list_local():
        if record.staging_for:
            await _discard(env, record.name, operation_id)


async def _discard(env: VolumesEnv, name: str, operation_id: str) -> None:
    async with env.store.lock(name):
        record = env.store.find_any(name)
        if record is None or record.staging_for != operation_id:
            return
        check_not_mounted(env, name)
        await LocalVolumeDriver(env).remove(record, force=True)
    env.events.publish("volume", "destroy", name, {"driver": record.driver}, owner=record.stack)
