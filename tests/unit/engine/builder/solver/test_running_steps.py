"""Equal steps run once, however many builds want them."""

from __future__ import annotations

import asyncio

import pytest

from api.errors import InvalidArgument
from engine.builder.cache.record import StepRecord
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.executor.runc import Output
from engine.builder.solver.running_steps import RunningSteps


class Work:
    """Work that prints, and ends when it is let go."""

    def __init__(self, error: Exception | None = None) -> None:
        self.count = 0
        self.may_end = asyncio.Event()
        self.error = error

    async def __call__(self, output: Output) -> StepRecord:
        self.count += 1
        output(1, b"begun ")
        await self.may_end.wait()
        output(1, b"done")
        if self.error:
            raise self.error
        return StepRecord(id=str(self.count))


async def both(work: Work) -> tuple[list[object], list[bytes]]:
    """Have two builds want the work, the second once it has begun; return results and outputs."""
    steps, printed = RunningSteps(1), [bytearray(), bytearray()]
    tasks = []
    for number in range(2):
        output = printed[number]
        tasks.append(
            asyncio.create_task(
                steps.run_once("k", work, lambda _, text, to=output: to.extend(text))
            )
        )
        await asyncio.sleep(0)
    work.may_end.set()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    return [getattr(each, "id", each) for each in results], [bytes(each) for each in printed]


async def test_two_builds_get_one_result_and_all_output() -> None:
    results, printed = await both(Work())

    assert (["1", "1"], [b"begun done"] * 2) == (results, printed)


async def test_a_failing_command_fails_for_all() -> None:
    failure = StepFailed("exit code: 1", 1)

    results, _ = await both(Work(failure))

    assert [failure, failure] == results


async def test_other_errors_are_the_workers_alone() -> None:
    """A secret that one client lacks, another may have."""
    failure = InvalidArgument("secret s: not found")
    work = Work(failure)

    results, _ = await both(work)

    assert ([failure, failure], 2) == (results, work.count)


async def test_who_waits_takes_over_when_the_worker_is_cancelled() -> None:
    steps, work = RunningSteps(1), Work()
    first, second = (
        asyncio.create_task(steps.run_once("k", work, lambda _, __: None)) for _ in range(2)
    )
    await asyncio.sleep(0)

    first.cancel()
    with pytest.raises(asyncio.CancelledError):
        await first
    work.may_end.set()

    assert "2" == (await second).id
