"""The thread pool whose jobs also run while its regular threads are blocked."""

import asyncio
import threading

import pytest

from skep.process.tasks import cancel
from skep.process.thread_pool import OverflowThreadPool
from tests.fakes.clock import FakeClock


def get_thread_kind() -> str:
    return threading.current_thread().name.partition("_")[0]


async def test_waiting_and_new_jobs_run_while_the_regular_threads_hang() -> None:
    clock, started, disk = FakeClock(), threading.Event(), threading.Event()
    with OverflowThreadPool(1) as pool:
        pool.submit(lambda: (started.set(), disk.wait(30)))
        assert started.wait(30)
        waiting = pool.submit(get_thread_kind)
        watcher = asyncio.create_task(pool.watch(clock))
        await asyncio.sleep(0)
        assert not waiting.done()

        clock.advance(2)

        assert await asyncio.wrap_future(waiting) == "spare"
        assert await asyncio.wrap_future(pool.submit(get_thread_kind)) == "spare"
        disk.set()
        async with asyncio.timeout(30):
            while await asyncio.wrap_future(pool.submit(get_thread_kind)) != "asyncio":
                pass
        await cancel(watcher)


def test_error_reaches_the_caller_and_a_cancelled_job_does_not_run() -> None:
    disk, calls = threading.Event(), []
    with OverflowThreadPool(1) as pool:
        pool.submit(disk.wait, 30)
        assert pool.submit(calls.append, "cancelled").cancel()
        disk.set()

        with pytest.raises(ValueError, match="invalid literal"):
            pool.submit(int, "x").result()

    assert calls == []
