"""Restore the volumes after a restart of the daemon."""

from __future__ import annotations

from collections.abc import Collection

import structlog

from engine.volumes.env import VolumesEnv
from engine.volumes.plugins import driver
from engine.volumes.recovery import save_note
from engine.volumes.rename import finish_renames
from skep.api.errors import SkepError
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)


async def restore(env: VolumesEnv) -> None:
    """Load the records, finish interrupted renames and removals, and create missing directories.

    Restoring the containers afterwards repeats their `acquire` and `mount` calls. Directories
    without a record are not deleted, since they may contain user data.
    """
    await env.store.load()
    await env.disk.sweep()
    await finish_renames(env)
    for record in env.store.interrupted_removals():
        await env.disk.unmount(record.name)
        await env.disk.remove(record.name)
        await env.store.drop(record.name)
    for record in env.store.list_local():
        try:
            if record.is_claimed and not await env.disk.has_directory(record.name):
                log.error("volume.missing", volume=record.name)  # its disk may only be unmounted
                continue
            await env.disk.create(record.name)
            await save_note(env, record)
        except SkepError as error:
            log.warning("volume.unusable", volume=record.name, reason=error.message)


def restore_plugin_mounts(env: VolumesEnv, running_ids: Collection[str]) -> None:
    """Adopt running containers' plugin volume mounts; unmount the rest in the background.

    Call it after all other containers' processes have exited, and before starting any container.
    """
    for record in env.store.list_plugin_volumes():
        driver.restore(env, record, running_ids)


async def shut_down(env: VolumesEnv) -> None:
    """Cancel the background work, which the next daemon resumes."""
    await cancel(*env.repairs.values())
