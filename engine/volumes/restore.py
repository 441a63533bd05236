"""Restore the volumes after a restart of the daemon."""

from __future__ import annotations

import structlog

from api.errors import SkepError
from engine.volumes.env import VolumesEnv

log = structlog.get_logger(__name__)


async def restore(env: VolumesEnv) -> None:
    """Load the records, finish interrupted removals, and create missing directories.

    Restoring the containers afterwards repeats their `acquire` and `mount` calls. Directories
    without a record are not deleted, since they may contain user data.
    """
    await env.store.load()
    await env.disk.sweep()
    for record in env.store.interrupted_removals():
        await env.disk.unmount(record.name)
        await env.disk.remove(record.name)
        await env.store.drop(record.name)
    for record in env.store.all():
        try:
            await env.disk.create(record.name)
        except SkepError as error:
            log.warning("volume.unusable", volume=record.name, reason=error.message)
