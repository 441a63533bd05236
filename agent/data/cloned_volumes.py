"""Turn a clone's volumes into kept copies, so that no task takes them for the original's data."""

from __future__ import annotations

import structlog

from engine.volumes import rename
from engine.volumes.env import VolumesEnv
from skep.api.errors import SkepError
from skep.api.ids import new_object_id
from skep.api.types.data.node_volumes import CLONED_COPY_KIND

log = structlog.get_logger(__name__)


async def retire_cloned_volumes(env: VolumesEnv) -> None:
    """Rename the volumes that have a home. One that a container mounts keeps its name."""
    suffix = f"{CLONED_COPY_KIND}-{new_object_id()[:8]}"
    for record in env.store.list_local():
        if record.is_claimed:
            try:
                await rename.retire(env, record.name, record.sequence, f"{record.name}.{suffix}")
            except SkepError as error:
                log.warning("volume.not_retired", volume=record.name, error=error.message)
