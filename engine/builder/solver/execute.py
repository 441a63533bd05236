"""Do what a step says, and make a layer of it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AsyncExitStack

from api.ids import new_id
from engine.builder.cache.record import LayerChain, StepRecord
from engine.builder.executor.run_step import run_command
from engine.builder.executor.runc import Output
from engine.builder.plan.steps import CopyFiles, MakeDirectory, RunCommand, StepFiles, UseImage
from engine.builder.snapshots.views import view_layers
from engine.builder.solver.cache_lookup import Wanted
from engine.builder.solver.commit import keep
from engine.builder.solver.job import BuildJob
from process.tasks import run_to_completion


async def make_step(
    job: BuildJob, asked: Wanted, trees: Mapping[str, LayerChain], output: Output
) -> StepRecord:
    """Return the layer that a step makes over the tree below it; a failure leaves nothing.

    Errors:  StepFailed, PathMissing, InvalidArgument, NoSpaceLeft, Internal.
    """
    tree_id = new_id()
    try:
        await _do(job, tree_id, asked, trees, output)
        return await keep(job, tree_id, asked)
    except BaseException:
        await run_to_completion(job.env.snapshotter.discard(tree_id))
        raise


async def _do(
    job: BuildJob, tree_id: str, asked: Wanted, trees: Mapping[str, LayerChain], output: Output
) -> None:
    env = job.env
    match asked.step.action:
        case RunCommand() as command:
            is_anew = asked.step.ignores_cache
            await run_command(
                job.executor, tree_id, asked.below, command, trees, output, is_anew=is_anew
            )
        case CopyFiles() as copy:
            await _copy(job, tree_id, asked.below, copy, trees)
        case MakeDirectory() as directory:
            layer = await env.snapshotter.create_unmounted(
                tree_id, env.cache.disk_names(asked.below)
            )
            ids = env.settings.current.id_maps
            await env.files.make_directory(directory, layer, ids)
        case UseImage():
            raise AssertionError("an image's layers are not to be made")


async def _copy(
    job: BuildJob,
    tree_id: str,
    below: LayerChain,
    action: CopyFiles,
    trees: Mapping[str, LayerChain],
) -> None:
    env = job.env
    async with AsyncExitStack() as views:
        sources = [
            await views.enter_async_context(view_layers(job.env, trees[part.source.step]))
            if isinstance(part.source, StepFiles)
            else await job.open_source(part.source)
            for part in action.parts
        ]
        await views.enter_async_context(env.running_steps.slots)
        layer = await env.snapshotter.create_unmounted(
            tree_id, () if action.is_link else env.cache.disk_names(below)
        )
        await env.files.copy(sources, action, layer, env.settings.current.id_maps)
