"""Run a function in a disposable thread, so that it may call setns(2) or unshare(2)."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from typing import TypeVar

from skep.process.tasks import run_to_completion

T = TypeVar("T")


async def run_in_new_thread(work: Callable[[], T], discard: Callable[[T], None] | None = None) -> T:
    """Run work in a new thread and return its result.

    The thread is never reused, because it may have changed its namespaces or its root directory.
    A cancelled call waits for the thread, so that no work continues in the background, and then
    passes the result to `discard`, which can release its resources.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def run() -> None:
        try:
            result = work()
        except BaseException as error:
            loop.call_soon_threadsafe(future.set_exception, error)
        else:
            loop.call_soon_threadsafe(future.set_result, result)

    threading.Thread(target=run, name="namespace", daemon=True).start()
    try:
        return await run_to_completion(future)
    except asyncio.CancelledError:
        if discard is not None and future.exception() is None:
            discard(future.result())
        raise
