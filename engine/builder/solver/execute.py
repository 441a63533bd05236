"""Execute an uncached step (RUN, COPY, ADD or WORKDIR), and commit the result as a layer."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from contextlib import AsyncExitStack

from msgspec.structs import replace

from engine.builder.cache.record import LayerChain, StepRecord
from engine.builder.env import BuildEnv
from engine.builder.executor.run_step import run_command
from engine.builder.executor.runc import OutputHandler
from engine.builder.plan.steps import CopyFiles, MakeDirectory, RunCommand, StepFiles, UseImage
from engine.builder.snapshots.views import view_layers
from engine.builder.solver.cache_lookup import CacheQuery
from engine.builder.solver.job import BuildJob
from skep.api.ids import new_id
from skep.process.tasks import run_to_completion


async def execute_step(
    job: BuildJob, query: CacheQuery, results: Mapping[str, LayerChain], output: OutputHandler
) -> StepRecord:
    """Execute a step in a new snapshot; commit the snapshot on success, discard it on failure.

    Errors:  StepFailed, NoSuchSource, InvalidArgument, NoSpaceLeft, Internal.
    """
    snapshot_id = new_id()
    try:
        await _run_action(job, snapshot_id, query, results, output)
        return await commit_layer(job, snapshot_id, query)
    except BaseException:
        await run_to_completion(job.env.snapshotter.discard(snapshot_id))
        raise


async def _run_action(
    job: BuildJob,
    snapshot_id: str,
    query: CacheQuery,
    results: Mapping[str, LayerChain],
    output: OutputHandler,
) -> None:
    env = job.env
    match query.step.action:
        case RunCommand() as command:
            no_cache = query.step.ignores_cache
            await run_command(
                job.executor,
                snapshot_id,
                query.parents,
                command,
                results,
                output,
                no_cache=no_cache,
            )
        case CopyFiles() as copy:
            await _copy(job, snapshot_id, query.parents, copy, results)
        case MakeDirectory() as mkdir:
            layer = await env.snapshotter.create_unmounted(
                snapshot_id, env.cache.disk_names(query.parents)
            )
            id_maps = env.settings.current.id_maps
            await env.files.make_directory(mkdir, layer, id_maps)
        case UseImage():
            raise AssertionError("a base image is not executed")


async def _copy(
    job: BuildJob,
    snapshot_id: str,
    parents: LayerChain,
    action: CopyFiles,
    results: Mapping[str, LayerChain],
) -> None:
    env = job.env
    async with AsyncExitStack() as stack:
        sources = [
            await stack.enter_async_context(view_layers(job.env, results[part.source.step]))
            if isinstance(part.source, StepFiles)
            else await job.open_source(part.source)
            for part in action.parts
        ]
        await stack.enter_async_context(env.running_steps.semaphore)
        layer = await env.snapshotter.create_unmounted(
            snapshot_id, () if action.is_link else env.cache.disk_names(parents)
        )
        await env.files.copy(sources, action, layer, env.settings.current.id_maps)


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
    for layer_id in [unwritten.id for unwritten in env.cache.list_dirty()]:
        if (record := env.cache.get(layer_id)) is not None and record.size < 0:
            with env.cache.hold([layer_id]):
                size = await env.snapshotter.layer_usage(record.disk_name)
            if (current := env.cache.get(layer_id)) is not None:
                env.cache.add(replace(current, size=size))
    await env.cache.write()
