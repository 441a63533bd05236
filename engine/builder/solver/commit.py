"""Commit a step's snapshot as a layer, and record it in the build cache."""

from __future__ import annotations

import secrets

from msgspec.structs import replace

from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.builder.plan.steps import CopyFiles
from engine.builder.solver.cache_lookup import Wanted
from engine.builder.solver.job import BuildJob


async def keep(job: BuildJob, tree_id: str, asked: Wanted) -> StepRecord:
    """Make a layer of a step's tree and remember it; `write_records` follows, beside other steps.

    Errors:  NoSpaceLeft, Internal.
    """
    layer_id = f"sha256:{secrets.token_hex(32)}"
    await job.env.snapshotter.commit(tree_id, layer_id)
    action, now = asked.step.action, job.now_ns()
    stands_alone = isinstance(action, CopyFiles) and action.is_link
    record = StepRecord(
        id=layer_id,
        name=asked.step.name,
        keys=asked.keys,
        below=[] if stands_alone else list(asked.below),
        sources=[list(tree) for tree in asked.sources],
        size=-1,
        created_ns=now,
        used_ns=now,
    )
    job.env.cache.add(record)
    return record


async def write_records(env: BuildEnv) -> None:
    """Write what was remembered, with the sizes of new layers. Errors: Internal."""
    for layer_id in [each.id for each in env.cache.unwritten()]:
        if (record := env.cache.get(layer_id)) is not None and record.size < 0:
            with env.cache.hold([layer_id]):
                size = await env.snapshotter.layer_usage(record.disk_name)
            if (now := env.cache.get(layer_id)) is not None:
                env.cache.add(replace(now, size=size))
    await env.cache.write()
