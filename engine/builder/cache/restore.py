"""Reconcile the build cache's records with the disk when the daemon starts."""

from __future__ import annotations

import structlog

from engine.builder.cache.prune import delete_records
from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.images.record import LayerRecord

log = structlog.get_logger(__name__)


async def restore_cache(env: BuildEnv) -> None:
    """Finish interrupted layer renames, and delete the records of missing layers.

    Call it after `LayerCache.load` and after restoring images, which deletes incomplete layers.

    Errors:  Internal.
    """
    snapshotter = env.images.snapshotter
    for record in env.cache.all():
        if record.chain_id:
            await _finish_rename(env, record)
    missing = [
        record.id
        for record in env.cache.all()
        if not all(map(snapshotter.has_layer, env.cache.disk_names([*record.parents, record.id])))
    ]
    if missing:
        log.warning("build.layers_lost", count=len(missing))
    await delete_records(env, missing)
    await env.cache_dirs.load()


async def _finish_rename(env: BuildEnv, record: StepRecord) -> None:
    """Finish renaming a layer to its chain ID. The record is written before the rename."""
    images = env.images
    if record.id != record.disk_name and images.snapshotter.has_layer(record.id):
        if images.snapshotter.has_layer(record.chain_id):
            await images.snapshotter.remove_layer(record.id)
        else:
            await env.snapshotter.rename_layer(record.id, record.chain_id)
    if images.store.layer(record.chain_id) is None:
        images.store.record_layer(LayerRecord(record.diff_id, record.chain_id, max(record.size, 0)))
