"""An event loop's thread pool that keeps working while a hung disk holds its threads."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, Final, Never, ParamSpec, TypeVar

from skep.process.clock import Clock

P = ParamSpec("P")
T = TypeVar("T")

_STALL_S: Final = 2.0
_MAX_SPARE_THREADS: Final = 256


class OverflowThreadPool(ThreadPoolExecutor):
    """Runs jobs on spare threads while all regular threads are blocked.

    A pool that is simply larger would start all its threads in each burst of short jobs.
    """

    def __init__(self, max_workers: int | None = None) -> None:
        super().__init__(max_workers, thread_name_prefix="asyncio")
        self._spare_pool = ThreadPoolExecutor(_MAX_SPARE_THREADS, thread_name_prefix="spare")
        self._waiting_jobs: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._is_stalled = False

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Queue a job, and return its future."""
        future: Future[T] = Future()
        self._waiting_jobs.append((future, partial(fn, *args, **kwargs)))
        if self._is_stalled:
            self._spare_pool.submit(self._run_next)
        else:
            super().submit(self._run_next)
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Stop the regular and the spare threads."""
        super().shutdown(wait, cancel_futures=cancel_futures)
        self._spare_pool.shutdown(wait, cancel_futures=cancel_futures)

    async def watch(self, clock: Clock) -> Never:
        """Switch to the spare threads whenever no waiting job has started for `_STALL_S`."""
        while True:
            oldest = self._get_oldest()
            await clock.sleep(_STALL_S)
            if oldest is not None and oldest is self._get_oldest() and not self._is_stalled:
                self._is_stalled = True
                super().submit(self._end_stall)
                for _ in range(len(self._waiting_jobs)):
                    self._spare_pool.submit(self._run_next)

    def _end_stall(self) -> None:
        self._is_stalled = False

    def _get_oldest(self) -> Future[Any] | None:
        try:
            return self._waiting_jobs[0][0]
        except IndexError:
            return None

    def _run_next(self) -> None:
        try:
            future, job = self._waiting_jobs.popleft()
        except IndexError:
            return  # the other pool has taken it
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(job())
            except BaseException as error:
                future.set_exception(error)
                del future  # the traceback refers to this frame, which would close a cycle
