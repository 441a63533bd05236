"""Identical steps run once, however many builds need them."""

from __future__ import annotations

import asyncio

import pytest

from engine.builder.cache.record import StepRecord
from engine.builder.dockerfile.errors import StepFailed
from engine.builder.executor.runc import OutputHandler
from engine.builder.solver.running_steps import RunningSteps
from skep.api.errors import InvalidArgument


class FakeStep:
    """A fake step that writes output, and finishes when `may_end` is set."""

    def __init__(self, error: Exception | None = None) -> None:
        self.count = 0
        self.may_end = asyncio.Event()
        self.error = error

    async def __call__(self, output: OutputHandler) -> StepRecord:
        self.count += 1
        output(1, b"begun ")
        await self.may_end.wait()
        output(1, b"done")
        if self.error:
            raise self.error
        return StepRecord(id=str(self.count))


async def run_in_two_builds(work: FakeStep) -> tuple[list[object], list[bytes]]:
    """Run the step from two builds, the second joining late; return results and outputs."""
    steps, outputs = RunningSteps(1), [bytearray(), bytearray()]
    tasks = []
    for number in range(2):
        output = outputs[number]
        tasks.append(
            asyncio.create_task(
                steps.run_once("k", work, lambda _, text, to=output: to.extend(text))
            )
        )
        await asyncio.sleep(0)
    work.may_end.set()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    return [getattr(result, "id", result) for result in results], [
        bytes(buffer) for buffer in outputs
    ]


async def test_two_builds_get_one_result_and_all_output() -> None:
    results, outputs = await run_in_two_builds(FakeStep())

    assert (results, outputs) == (["1", "1"], [b"begun done"] * 2)


async def test_failing_command_fails_all_waiting_builds() -> None:
    failure = StepFailed("exit code: 1", 1)

    results, _ = await run_in_two_builds(FakeStep(failure))

    assert results == [failure, failure]


async def test_other_errors_fail_only_the_running_build() -> None:
    """A secret that one client lacks may be available from another."""
    failure = InvalidArgument("secret s: not found")
    work = FakeStep(failure)

    results, _ = await run_in_two_builds(work)

    assert (results, work.count) == ([failure, failure], 2)


async def test_waiting_build_takes_over_when_the_running_one_is_cancelled() -> None:
    steps, work = RunningSteps(1), FakeStep()
    first, second = (
        asyncio.create_task(steps.run_once("k", work, lambda _, __: None)) for _ in range(2)
    )
    await asyncio.sleep(0)

    first.cancel()
    with pytest.raises(asyncio.CancelledError):
        await first
    work.may_end.set()

    assert (await second).id == "2"
