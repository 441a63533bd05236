"""Cancel tasks and wait for their end, without losing a cancellation of the caller."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, ParamSpec, TypeVar

T = TypeVar("T")
P = ParamSpec("P")


async def cancel(*tasks: asyncio.Future[Any]) -> None:
    """Cancel tasks and wait until all have ended; ignore their results.

    If the caller is cancelled meanwhile, it still waits, and then raises CancelledError. Each task
    is cancelled only once, since a second cancellation would interrupt its clean-up. Awaiting a
    task under `suppress(CancelledError)` is no substitute: it would swallow the caller's own
    cancellation.
    """
    for task in tasks:
        task.cancel()
    cancellation: asyncio.CancelledError | None = None
    while waiting := [task for task in tasks if not task.done()]:
        try:
            await asyncio.wait(waiting)
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation is not None:
        raise cancellation


async def to_the_end(work: Awaitable[T]) -> T:
    """Return the result of `work`; a cancelled caller also waits for its end.

    Use it for clean-up, and for work in threads. Under `asyncio.shield` the caller would leave at
    once and release its locks, while the work still needs them. `asyncio.shield` suits only a wait
    for a task that somebody else owns.
    """
    done = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(done)
    except asyncio.CancelledError:
        while not done.done():
            try:
                await asyncio.wait([done])
            except asyncio.CancelledError:
                continue
        if not done.cancelled():
            done.exception()
        raise


async def finish_in_thread(work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Run blocking work in a thread; a cancelled caller also waits for its end.

    Use it for all work that changes files or the kernel's state; `asyncio.to_thread` is for reads.
    """
    return await to_the_end(asyncio.to_thread(work, *args, **kwargs))
