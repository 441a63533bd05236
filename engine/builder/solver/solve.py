"""Solve a plan: reuse each step's cached result, or execute the step on a cache miss."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from engine.builder.cache.record import LayerChain
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.executor.runc import OutputHandler
from engine.builder.plan.steps import BuildStep, StepFiles, UseImage, list_inputs
from engine.builder.progress.events import Vertex, VertexLog
from engine.builder.progress.journal import report_step
from engine.builder.solver.cache_lookup import create_query, find_cached
from engine.builder.solver.execute import execute_step, write_records
from engine.builder.solver.job import BuildJob
from skep.api.errors import SkepError
from skep.process.tasks import run_to_completion, unwrap_group

_STEPS_PER_BATCH = 100


@dataclass(frozen=True, slots=True)
class _SolveState:
    """The results of one solve, by step ID. A result is ready once its `finished` event is set."""

    job: BuildJob
    results: dict[str, LayerChain] = field(default_factory=dict)
    finished: dict[str, asyncio.Event] = field(default_factory=dict)


async def solve(job: BuildJob, steps: Sequence[BuildStep]) -> dict[str, LayerChain]:
    """Return each step's layer chain. Independent steps run concurrently.

    Errors:  DockerfileError and StepFailed, with the step's source lines. The other steps have
             stopped by then, and finished layers stay in the cache.
    """
    state = _SolveState(job)
    state.finished.update({step.id: asyncio.Event() for step in steps})
    async for step in _iterate_in_batches(steps):
        job.journal.add(_to_vertex(step))
    try:
        async with asyncio.TaskGroup() as group:
            async for step in _iterate_in_batches(steps):
                group.create_task(_solve_step(state, step))
    except BaseExceptionGroup as failures:
        raise unwrap_group(failures) from failures
    finally:
        await run_to_completion(write_records(job.env))
    return state.results


async def _iterate_in_batches(steps: Sequence[BuildStep]) -> AsyncIterator[BuildStep]:
    """Yield the steps, pausing after each batch so that other tasks can run."""
    for number, step in enumerate(steps, 1):
        yield step
        if number % _STEPS_PER_BATCH == 0:
            await asyncio.sleep(0)


async def _solve_step(state: _SolveState, step: BuildStep) -> None:
    for dependency in _list_dependencies(step):
        await state.finished[dependency].wait()
    try:
        state.results[step.id] = await _load_or_execute(state, step)
    except DockerfileError as error:
        error.lines = error.lines or (step.lines,)
        raise
    except SkepError as error:
        raise DockerfileError(error.message, lines=(step.lines,)) from error
    state.finished[step.id].set()
    await write_records(state.job.env)


async def _load_or_execute(state: _SolveState, step: BuildStep) -> LayerChain:
    """Return the layer chain of a step, executing the step on a cache miss."""
    job, parents = state.job, state.results[step.base] if step.base else ()
    vertex = _to_vertex(step)
    if isinstance(step.action, UseImage):
        with report_step(job.journal, job.env.clock.now_ns, vertex):
            return step.action.chain_ids
    query = await create_query(job, step, parents, state.results)
    record = None if step.ignores_cache else await find_cached(job, query)
    if record is not None:
        now = job.env.clock.now_ns()
        job.journal.add(replace(vertex, is_cached=True, started_ns=now, completed_ns=now))
    else:
        with report_step(job.journal, job.env.clock.now_ns, vertex):
            record = await job.env.running_steps.run_once(
                job.env.namespace + query.keys[0],
                lambda output: execute_step(job, query, state.results, output),
                _create_log_output(job, step),
            )
    job.env.cache.acquire([record.id])
    job.used_layers.append(record.id)
    return *parents, record.id


def _list_dependencies(step: BuildStep) -> tuple[str, ...]:
    """Return the IDs of the step's base and of the steps whose files it reads."""
    sources = [part.source for part in list_inputs(step.action)]
    step_ids = [step.base, *(source.step for source in sources if isinstance(source, StepFiles))]
    return tuple(step_id for step_id in dict.fromkeys(step_ids) if step_id)


def _to_vertex(step: BuildStep) -> Vertex:
    """Return the progress vertex of a step that has not started."""
    return Vertex(
        id=step.id,
        name=step.name,
        inputs=_list_dependencies(step),
        lines=(step.lines.first, step.lines.last),
    )


def _create_log_output(job: BuildJob, step: BuildStep) -> OutputHandler:
    def log(stream: int, content: bytes) -> None:
        now = job.env.clock.now_ns()
        job.journal.add(VertexLog(step=step.id, stream=stream, data=content, at_ns=now))

    return log
