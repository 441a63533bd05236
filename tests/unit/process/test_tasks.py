"""Who ends a task may be ended meanwhile: neither end is lost."""

from __future__ import annotations

import asyncio
import gc

import pytest

from process.tasks import cancel, race, run_to_completion, wait_first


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
            await run_to_completion(clean_up())

    holder = asyncio.ensure_future(hold())
    await has_begun.wait()
    for _ in range(3):
        holder.cancel()
        await asyncio.sleep(0)
    was_locked = lock.locked()
    may_end.set()
    await asyncio.wait({holder})

    assert (was_locked, holder.cancelled(), lock.locked()) == (True, True, False)


class Endless:
    """A task that only ends when it is cancelled, and fails then if it is told to."""

    def __init__(self, error: Exception | None = None) -> None:
        self._error = error
        self.has_ended = False

    async def run(self) -> None:
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            self.has_ended = True
            if self._error is not None:
                raise self._error


async def test_the_first_result_is_returned_once_the_others_have_ended() -> None:
    other = Endless()

    result = await wait_first(other.run(), asyncio.sleep(0, "result"))

    assert "result" == result
    assert other.has_ended


async def test_the_first_error_is_raised_once_the_others_have_ended() -> None:
    async def fail() -> None:
        raise ConnectionError

    other = Endless()

    with pytest.raises(ConnectionError):
        await wait_first(other.run(), fail())

    assert other.has_ended


async def test_the_one_named_first_counts_where_several_end_together() -> None:
    """A caller names a timeout last, so that no result is lost to it."""
    assert "result" == await wait_first(asyncio.sleep(0, "result"), asyncio.sleep(0, "limit"))


async def test_a_cancelled_caller_leaves_no_task_behind() -> None:
    works = Endless(), Endless()
    caller = asyncio.ensure_future(wait_first(*(work.run() for work in works)))
    for _ in range(2):
        await asyncio.sleep(0)

    caller.cancel()
    await asyncio.wait({caller})

    assert caller.cancelled()
    assert all(work.has_ended for work in works)


async def test_one_of_two_may_go_on_after_the_other_has_ended() -> None:
    may_end = asyncio.Event()

    async with race(may_end.wait(), asyncio.sleep(0)) as (work, limit):
        assert not work.done()
        assert limit.done()
        may_end.set()
        assert await work


async def test_an_error_during_the_cancelling_is_not_reported_as_lost() -> None:
    lost: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: lost.append(context))

    other = Endless(ValueError())

    await wait_first(asyncio.sleep(0), other.run())
    await asyncio.sleep(0)
    gc.collect()

    assert other.has_ended
    assert [] == lost
