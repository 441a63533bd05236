"""Remove the volumes that no container uses."""

from __future__ import annotations

from api.errors import Conflict, NotFound
from api.filters import Filters, passes_label_filters
from api.types.volumes import VolumesPruneResponse
from engine.core.volume import ANONYMOUS_LABEL
from engine.core.volume_filters import PRUNE_KEYS
from engine.volumes.env import VolumesEnv
from engine.volumes.remove import remove


async def prune(env: VolumesEnv, filters: Filters, *, is_all: bool = False) -> VolumesPruneResponse:
    """Remove unused anonymous volumes; with the filter `all` or `is_all`, all unused ones.

    API versions before 1.42 set `is_all`. A volume that a container acquires meanwhile is kept.
    Errors:  InvalidFilter.
    """
    filters.check(PRUNE_KEYS)
    includes_named = filters.flag("all") or (is_all and "all" not in filters)
    removed: list[str] = []
    freed = 0
    for record in env.store.all():
        is_anonymous = ANONYMOUS_LABEL in (record.labels or {})
        if not (includes_named or is_anonymous) or not passes_label_filters(
            record.labels or {}, filters
        ):
            continue
        if env.store.references(record.name):
            continue
        size = await env.disk.usage(record.name)
        try:
            await remove(env, record.name)
        except (Conflict, NotFound):
            continue
        removed.append(record.name)
        freed += size
    env.events.publish("volume", "prune", "", {"reclaimed": str(freed)})
    return VolumesPruneResponse(removed, freed)
