"""Commit a step's snapshot as a layer, and record it in the build cache."""

from __future__ import annotations

import secrets

from msgspec.structs import replace

from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.builder.plan.steps import CopyFiles
from engine.builder.solver.cache_lookup import CacheQuery
from engine.builder.solver.job import BuildJob


async def commit_layer(job: BuildJob, snapshot_id: str, query: CacheQuery) -> StepRecord:
    """Commit a snapshot as a layer and add its cache record; `write_records` persists it later.

    Errors:  NoSpaceLeft, Internal.
    """
    layer_id = f"sha256:{secrets.token_hex(32)}"
    await job.env.snapshotter.commit(snapshot_id, layer_id)
    action, now = query.step.action, job.env.clock.now_ns()
    is_linked = isinstance(action, CopyFiles) and action.is_link
    record = StepRecord(
        id=layer_id,
        name=query.step.name,
        keys=query.keys,
        parents=[] if is_linked else list(query.parents),
        sources=[list(chain) for chain in query.sources],
        size=-1,  # unknown until `write_records` measures it
        created_ns=now,
        used_ns=now,
    )
    job.env.cache.add(record)
    return record


async def write_records(env: BuildEnv) -> None:
    """Measure the new layers, and persist the unwritten cache records. Errors: Internal."""
    for layer_id in [unwritten.id for unwritten in env.cache.list_unwritten()]:
        if (record := env.cache.get(layer_id)) is not None and record.size < 0:
            with env.cache.hold([layer_id]):
                size = await env.snapshotter.layer_usage(record.disk_name)
            if (current := env.cache.get(layer_id)) is not None:
                env.cache.add(replace(current, size=size))
    await env.cache.write()
