"""Who ends a task may be ended meanwhile: neither end is lost."""

from __future__ import annotations

import asyncio

from process.cancelling import cancel, to_the_end


class Slow:
    """A task that takes its time to clean up."""

    def __init__(self) -> None:
        self.may_end = asyncio.Event()
        self.has_cleaned_up = False
        self.task = asyncio.ensure_future(self._run())

    async def _run(self) -> None:
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            await self.may_end.wait()
            self.has_cleaned_up = True


async def test_a_cancelled_caller_waits_for_the_clean_up_and_is_cancelled_then() -> None:
    slow = Slow()
    await asyncio.sleep(0)
    caller = asyncio.ensure_future(cancel(slow.task))
    for _ in range(2):
        await asyncio.sleep(0)
        caller.cancel()
    await asyncio.sleep(0)
    assert not caller.done()

    slow.may_end.set()
    await asyncio.wait({caller})

    assert slow.has_cleaned_up
    assert caller.cancelled()


async def test_a_task_that_has_ended_is_left_as_it_is() -> None:
    task = asyncio.ensure_future(asyncio.sleep(0, "done"))
    await task

    await cancel(task)

    assert "done" == task.result()


async def test_cancelled_clean_up_keeps_the_callers_lock_until_it_ends() -> None:
    lock, has_begun, may_end = asyncio.Lock(), asyncio.Event(), asyncio.Event()

    async def clean_up() -> None:
        has_begun.set()
        await may_end.wait()

    async def hold() -> None:
        async with lock:
            await to_the_end(clean_up())

    holder = asyncio.ensure_future(hold())
    await has_begun.wait()
    for _ in range(3):
        holder.cancel()
        await asyncio.sleep(0)
    was_locked = lock.locked()
    may_end.set()
    await asyncio.wait({holder})

    assert (was_locked, holder.cancelled(), lock.locked()) == (True, True, False)
