"""Cancelling and racing tasks leaks no task and loses no cancellation."""

from __future__ import annotations

import asyncio
import gc

import pytest

from skep.process.tasks import cancel, race, run_to_completion, wait_first


class Slow:
    """A task whose clean-up blocks until `may_end` is set."""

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


async def test_cancel_waits_for_clean_up_even_if_the_caller_is_cancelled() -> None:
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


async def test_cancel_leaves_a_finished_task_unchanged() -> None:
    task = asyncio.ensure_future(asyncio.sleep(0, "done"))
    await task

    await cancel(task)

    assert task.result() == "done"


async def test_run_to_completion_keeps_the_callers_lock_until_done() -> None:
    lock, started, may_end = asyncio.Lock(), asyncio.Event(), asyncio.Event()

    async def clean_up() -> None:
        started.set()
        await may_end.wait()

    async def hold() -> None:
        async with lock:
            await run_to_completion(clean_up())

    holder = asyncio.ensure_future(hold())
    await started.wait()
    for _ in range(3):
        holder.cancel()
        await asyncio.sleep(0)
    was_locked = lock.locked()
    may_end.set()
    await asyncio.wait({holder})

    assert (was_locked, holder.cancelled(), lock.locked()) == (True, True, False)


class Endless:
    """A task that runs until it is cancelled, and then raises `error`, if given."""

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


async def test_wait_first_returns_the_first_result_after_cancelling_the_rest() -> None:
    other = Endless()

    result = await wait_first(other.run(), asyncio.sleep(0, "result"))

    assert result == "result"
    assert other.has_ended


async def test_wait_first_raises_the_first_error_after_cancelling_the_rest() -> None:
    async def fail() -> None:
        raise ConnectionError

    other = Endless()

    with pytest.raises(ConnectionError):
        await wait_first(other.run(), fail())

    assert other.has_ended


async def test_wait_first_prefers_the_earlier_argument_in_a_tie() -> None:
    """A caller names a timeout last, so that no result is lost to it."""
    assert await wait_first(asyncio.sleep(0, "result"), asyncio.sleep(0, "limit")) == "result"


async def test_cancelled_wait_first_leaks_no_task() -> None:
    works = Endless(), Endless()
    caller = asyncio.ensure_future(wait_first(*(work.run() for work in works)))
    for _ in range(2):
        await asyncio.sleep(0)

    caller.cancel()
    await asyncio.wait({caller})

    assert caller.cancelled()
    assert all(work.has_ended for work in works)


async def test_race_lets_the_loser_continue_within_the_block() -> None:
    may_end = asyncio.Event()

    async with race(may_end.wait(), asyncio.sleep(0)) as (work, limit):
        assert not work.done()
        assert limit.done()
        may_end.set()
        assert await work


async def test_error_during_cancellation_is_not_logged_as_never_retrieved() -> None:
    lost: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: lost.append(context))

    other = Endless(ValueError())

    await wait_first(asyncio.sleep(0), other.run())
    await asyncio.sleep(0)
    gc.collect()

    assert other.has_ended
    assert lost == []
