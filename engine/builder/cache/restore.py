"""Bring the build cache and the disk together when the daemon starts."""

from __future__ import annotations

import structlog

from engine.builder.cache.prune import drop
from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.images.record import LayerRecord

log = structlog.get_logger(__name__)


async def restore(env: BuildEnv) -> None:
    """Finish changes of names that were cut short; forget layers that are not on disk.

    Call after `BuildCache.load` and after images were restored, which deletes half-made layers.
    Errors:  Internal.
    """
    snapshotter = env.images.snapshotter
    for record in env.cache.all():
        if record.chain_id:
            await _settle(env, record)
    lost = [
        record.id
        for record in env.cache.all()
        if not all(map(snapshotter.has_layer, env.cache.disk_names([*record.below, record.id])))
    ]
    if lost:
        log.warning("build.layers_lost", count=len(lost))
    await drop(env, lost)
    await env.cache_dirs.load()


async def _settle(env: BuildEnv, record: StepRecord) -> None:
    """See to it that a layer is where its record says: the record was written first."""
    images = env.images
    if record.id != record.disk_name and images.snapshotter.has_layer(record.id):
        if images.snapshotter.has_layer(record.chain_id):
            await images.snapshotter.remove_layer(record.id)
        else:
            await env.snapshotter.rename_layer(record.id, record.chain_id)
    if images.store.layer(record.chain_id) is None:
        images.store.record_layer(LayerRecord(record.diff_id, record.chain_id, max(record.size, 0)))
