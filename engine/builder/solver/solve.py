"""Make the trees of a plan's steps: from the cache, or by doing what they say."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from api.errors import SkepError
from engine.builder.cache.core.keys import inputs_of
from engine.builder.cache.record import LayerChain
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.executor.runc import Output
from engine.builder.plan.steps import BuildStep, StepFiles, UseImage
from engine.builder.progress.events import Vertex, VertexLog
from engine.builder.progress.report import report_step
from engine.builder.solver.cache_lookup import find, wanted
from engine.builder.solver.commit import write_records
from engine.builder.solver.execute import make_step
from engine.builder.solver.job import BuildJob
from process.error_groups import single
from process.tasks import run_to_completion

_STEPS_PER_TURN = 100


@dataclass(frozen=True, slots=True)
class _Solving:
    """Steps at work: `trees` by step, each there once `done` says so."""

    job: BuildJob
    trees: dict[str, LayerChain] = field(default_factory=dict)
    done: dict[str, asyncio.Event] = field(default_factory=dict)


async def solve(job: BuildJob, steps: Sequence[BuildStep]) -> dict[str, LayerChain]:
    """Return each step's tree; steps that need nothing of one another are made side by side.

    Errors:  DockerfileError and StepFailed, with the lines of the step; the other steps have ended
             by then, and what was made stays in the cache.
    """
    solving = _Solving(job)
    solving.done.update({step.id: asyncio.Event() for step in steps})
    async for step in _paced(steps):
        job.journal.add(_news(step))
    try:
        async with asyncio.TaskGroup() as group:
            async for step in _paced(steps):
                group.create_task(_solve(solving, step))
    except BaseExceptionGroup as failures:
        raise single(failures) from failures
    finally:
        await run_to_completion(write_records(job.env))
    return solving.trees


async def _paced(steps: Sequence[BuildStep]) -> AsyncIterator[BuildStep]:
    """Yield the steps, and let the event loop serve other work between batches of them."""
    for number, step in enumerate(steps, 1):
        yield step
        if number % _STEPS_PER_TURN == 0:
            await asyncio.sleep(0)


async def _solve(solving: _Solving, step: BuildStep) -> None:
    read = [part.source for part in inputs_of(step.action)]
    for need in [step.base, *(each.step for each in read if isinstance(each, StepFiles))]:
        if need is not None:
            await solving.done[need].wait()
    try:
        solving.trees[step.id] = await _tree(solving, step)
    except DockerfileError as error:
        error.lines = error.lines or (step.lines,)
        raise
    except SkepError as error:
        raise DockerfileError(error.message, lines=(step.lines,)) from error
    solving.done[step.id].set()
    await write_records(solving.job.env)


async def _tree(solving: _Solving, step: BuildStep) -> LayerChain:
    job, below = solving.job, solving.trees[step.base] if step.base else ()
    news = _news(step)
    if isinstance(step.action, UseImage):
        with report_step(job.journal, job.env.clock.now_ns, news):
            return step.action.chain_ids
    asked = await wanted(job, step, below, solving.trees)
    made = None if step.ignores_cache else await find(job, asked)
    if made is not None:
        now = job.env.clock.now_ns()
        job.journal.add(replace(news, is_cached=True, started_ns=now, completed_ns=now))
    else:
        with report_step(job.journal, job.env.clock.now_ns, news):
            made = await job.env.running_steps.share(
                asked.keys[0],
                lambda output: make_step(job, asked, solving.trees, output),
                _logging(job, step),
            )
    job.env.cache.acquire([made.id])
    job.used_layers.append(made.id)
    return *below, made.id


def _news(step: BuildStep) -> Vertex:
    """Return a step as clients are told of it, not begun yet."""
    read = [part.source for part in inputs_of(step.action)]
    inputs = [step.base, *(each.step for each in read if isinstance(each, StepFiles))]
    return Vertex(
        id=step.id,
        name=step.name,
        inputs=tuple(each for each in dict.fromkeys(inputs) if each),
        lines=(step.lines.first, step.lines.last),
    )


def _logging(job: BuildJob, step: BuildStep) -> Output:
    def log(stream: int, content: bytes) -> None:
        now = job.env.clock.now_ns()
        job.journal.add(VertexLog(step=step.id, stream=stream, data=content, at_ns=now))

    return log
