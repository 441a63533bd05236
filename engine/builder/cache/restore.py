"""Reconcile the build cache's records with the disk when the daemon starts."""

from __future__ import annotations

import structlog

from engine.builder.cache.partitions import list_caches
from engine.builder.cache.prune import delete_records
from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.images.record import LayerRecord

log = structlog.get_logger(__name__)


async def load_caches(env: BuildEnv) -> None:
    """Load the records of all caches, so that their layers are not deleted. Errors: Internal."""
    await env.cache.load()
    if env.partitions is not None:
        await env.partitions.load()


async def restore_cache(env: BuildEnv) -> None:
    """Finish interrupted layer renames, and delete the records of missing layers.

    Call this after `load_caches` and after the image restore, which deletes incomplete layers.

    Errors:  Internal.
    """
    for cache_env in list_caches(env):
        await _reconcile_cache(cache_env)


async def _reconcile_cache(env: BuildEnv) -> None:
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
    rename_was_recorded = record.id != record.disk_name and not record.is_imported
    if rename_was_recorded and images.snapshotter.has_layer(record.id):
        if images.snapshotter.has_layer(record.chain_id):
            await images.snapshotter.remove_layer(record.id)
        else:
            await env.snapshotter.rename_layer(record.id, record.chain_id)
    if images.store.layer(record.chain_id) is None:
        images.store.record_layer(LayerRecord(record.diff_id, record.chain_id, max(record.size, 0)))
