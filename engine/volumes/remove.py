"""Remove a volume, or prune all unused volumes (`docker volume prune`)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress

from engine.core.volume import ANONYMOUS_LABEL, PRUNE_KEYS
from engine.volumes.driver import get_driver
from engine.volumes.env import VolumesEnv
from engine.volumes.plugins import driver
from engine.volumes.record import VolumeRecord
from skep.api.errors import Conflict, NotFound, PermissionDenied
from skep.api.filters import Filters, passes_label_filters
from skep.api.labels.table.services import VOLUME_CLAIM
from skep.api.types.volumes import VolumesPruneResponse


class VolumeInUse(Conflict):
    """Containers, running or not, still use the volume."""

    def __init__(self, name: str, container_ids: Sequence[str]) -> None:
        super().__init__(f"remove {name}: volume is in use - [{', '.join(container_ids)}]")


async def remove(
    env: VolumesEnv,
    name: str,
    *,
    force: bool = False,
    check: Callable[[VolumeRecord], None] | None = None,
) -> None:
    """Delete a volume and its content; with `force`, a missing volume is not an error.

    `check` may raise to veto the removal. The volume cannot be replaced between the check and
    the removal.
    Errors:  NoSuchVolume, VolumeInUse, Internal; a plugin's errors.
    """
    record = env.store.find(name)
    if force and record and not record.is_local and ANONYMOUS_LABEL in (record.labels or {}):
        # Remove it in the background: container removal and startup must not wait for a plugin.
        _check_removal(env, record, check)
        await driver.remove_in_background(env, name)
    else:
        async with env.store.lock(name):
            record = env.store.find(name) if force else env.store.get(name)
            if record is None:
                return
            _check_removal(env, record, check)
            await get_driver(env, record).remove(record, force=force)
    env.events.publish("volume", "destroy", name, {"driver": record.driver}, owner=record.stack)


async def remove_if_stray(env: VolumesEnv, name: str) -> None:
    """Delete a local volume that has no claim's label, no container, and not one byte."""
    record = env.store.find(name)
    if record is None or not record.is_local or record.is_claimed:
        return
    if not env.store.references(name) and not await env.disk.usage(name):
        with suppress(VolumeInUse):
            await remove(env, name, force=True)


def _check_removal(
    env: VolumesEnv, record: VolumeRecord, check: Callable[[VolumeRecord], None] | None
) -> None:
    if check is not None:
        check(record)
    if container_ids := env.store.references(record.name):
        raise VolumeInUse(record.name, container_ids)


async def prune(
    env: VolumesEnv,
    filters: Filters,
    *,
    all_by_default: bool = False,
) -> VolumesPruneResponse:
    """Remove unused anonymous volumes, and with the filter `all` unused named volumes too.

    `all_by_default` is the default of that filter, which is true before API 1.42. A volume that a
    container acquires during the prune is kept, and so are claimed volumes, staging volumes and
    kept copies. As in Docker, the volumes of plugins are never pruned: other nodes may use them.

    Errors:  InvalidFilter.
    """
    filters.check(PRUNE_KEYS)
    include_named = filters.flag("all") or (all_by_default and "all" not in filters)

    def check(current: VolumeRecord) -> None:
        if not current.is_local:
            raise Conflict("another driver has created the volume again")

    removed: list[str] = []
    reclaimed_bytes = 0
    for record in env.store.list_local():
        labels = record.labels or {}
        is_anonymous = ANONYMOUS_LABEL in labels
        if not (include_named or is_anonymous) or not passes_label_filters(labels, filters):
            continue
        if env.store.references(record.name) or VOLUME_CLAIM.name in labels:
            continue
        if record.staging_for or record.copy_of:
            continue
        size = await env.disk.usage(record.name)
        try:
            await remove(env, record.name, check=check)
        except (Conflict, NotFound, PermissionDenied):  # now in use, removed or recreated
            continue
        removed.append(record.name)
        reclaimed_bytes += size
    env.events.publish("volume", "prune", "", {"reclaimed": str(reclaimed_bytes)})
    return VolumesPruneResponse(removed, reclaimed_bytes)
