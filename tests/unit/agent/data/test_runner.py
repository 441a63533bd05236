"""A step lives as long as its stream, and an operation has one step at a time."""

from __future__ import annotations

import asyncio

import pytest

from agent.data.runner import StepRunner
from skep.api.errors import Conflict, Unavailable
from skep.api.types.data.volume_steps import CreateStaging, DiscardStaging, StepDone
from skep.process.tasks import cancel

SLOW = CreateStaging(OperationID="op", Index=0, Owner="")
QUICK = DiscardStaging(OperationID="op")


class Node:
    """A runner with a step that never ends, and a step that ends at once."""

    def __init__(self):
        self.log = []
        self.started = asyncio.Event()
        self.runner = StepRunner(None, {CreateStaging: self.hang, DiscardStaging: self.finish})

    async def hang(self, _env, _step, _progress):
        self.started.set()
        try:
            await asyncio.Event().wait()
        finally:
            for _ in range(5):
                await asyncio.sleep(0)
            self.log.append("cleaned up")

    async def finish(self, _env, _step, _progress):
        self.log.append("finished")
        return StepDone()

    async def start_slow_step(self, version):
        task = asyncio.create_task(take(self.runner, SLOW, version))
        await self.started.wait()
        return task


async def take(runner, step, version=0):
    return [event async for event in runner.run(step, version)][-1]


async def test_closed_stream_ends_the_step():
    node = Node()

    await cancel(await node.start_slow_step(1))

    assert node.log == ["cleaned up"]


async def test_new_step_begins_after_the_earlier_one_has_cleaned_up():
    node = Node()
    earlier = await node.start_slow_step(1)

    event = await take(node.runner, QUICK, 2)

    assert (bytes(event.Result), node.log) == (b"{}", ["cleaned up", "finished"])
    assert (await earlier).IsRetryable


async def test_step_of_a_former_leader_does_nothing():
    node = Node()
    current = await node.start_slow_step(2)

    event = await take(node.runner, QUICK, 1)

    assert (event.Error, node.log) == ("a newer step has replaced this one", [])
    await cancel(current)


@pytest.mark.parametrize(
    ("error", "message", "is_retryable"),
    [
        (Unavailable("no link"), "no link", True),
        (Conflict("taken"), "taken", False),
        (OSError(28, "full"), "no space left on device: write a volume", False),
        (KeyError("password"), "KeyError in DiscardStaging: see the daemon's log", False),
    ],
)
async def test_error_is_the_last_event(error, message, is_retryable):
    async def fail(*_):
        raise error

    event = await take(StepRunner(None, {DiscardStaging: fail}), QUICK)

    assert (event.Error, event.IsRetryable) == (message, is_retryable)
