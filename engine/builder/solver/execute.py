"""Do what a step says, and make a layer of it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import AsyncExitStack

from api.ids import new_id
from engine.builder.cache.record import StepRecord, Tree
from engine.builder.executor.run_step import run_command
from engine.builder.executor.runc import Output
from engine.builder.plan.steps import CopyFiles, MakeDirectory, RunCommand, StepFiles, UseImage
from engine.builder.snapshots.views import viewing
from engine.builder.solver.cache_lookup import Wanted
from engine.builder.solver.commit import keep
from engine.builder.solver.job import Course
from process.tasks import run_to_completion


async def make_step(
    course: Course, asked: Wanted, trees: Mapping[str, Tree], output: Output
) -> StepRecord:
    """Return the layer that a step makes over the tree below it; a failure leaves nothing.

    Errors:  StepFailed, PathMissing, InvalidArgument, NoSpaceLeft, Internal.
    """
    tree_id = new_id()
    try:
        await _do(course, tree_id, asked, trees, output)
        return await keep(course, tree_id, asked)
    except BaseException:
        await run_to_completion(course.env.snapshotter.discard(tree_id))
        raise


async def _do(
    course: Course, tree_id: str, asked: Wanted, trees: Mapping[str, Tree], output: Output
) -> None:
    env = course.env
    match asked.step.action:
        case RunCommand() as command:
            is_anew = asked.step.ignores_cache
            await run_command(
                course.executor, tree_id, asked.below, command, trees, output, is_anew=is_anew
            )
        case CopyFiles() as copy:
            await _copy(course, tree_id, asked.below, copy, trees)
        case MakeDirectory() as directory:
            layer = await env.snapshotter.begin_layer(tree_id, env.cache.places(asked.below))
            ids = env.settings.current.id_maps
            await env.files.make_directory(directory, layer, ids)
        case UseImage():
            raise AssertionError("an image's layers are not to be made")


async def _copy(
    course: Course, tree_id: str, below: Tree, action: CopyFiles, trees: Mapping[str, Tree]
) -> None:
    env = course.env
    async with AsyncExitStack() as views:
        sources = [
            await views.enter_async_context(viewing(course.env, trees[part.source.step]))
            if isinstance(part.source, StepFiles)
            else await course.open_source(part.source)
            for part in action.parts
        ]
        await views.enter_async_context(env.running_steps.slots)
        layer = await env.snapshotter.begin_layer(
            tree_id, () if action.is_link else env.cache.places(below)
        )
        await env.files.copy(sources, action, layer, env.settings.current.id_maps)
