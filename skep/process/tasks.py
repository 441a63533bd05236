"""Cancel, race and finish asyncio tasks without leaking a task or losing a cancellation."""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Never, ParamSpec, TypeVar

T = TypeVar("T")
OtherT = TypeVar("OtherT")
P = ParamSpec("P")

_ErrorT = TypeVar("_ErrorT", bound=Exception)


async def cancel(*tasks: asyncio.Future[Any]) -> None:
    """Cancel tasks and wait until all are done; ignore their results.

    If the caller is itself cancelled, it keeps waiting, and then raises CancelledError. Each task
    is cancelled only once, since a second cancellation would interrupt its clean-up. Do not await
    a task under `suppress(CancelledError)` instead: that would swallow the caller's cancellation.
    """
    for task in tasks:
        task.cancel()
    cancellation: asyncio.CancelledError | None = None
    while pending := [task for task in tasks if not task.done()]:
        try:
            await asyncio.wait(pending)
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation is not None:
        raise cancellation


async def run_to_completion(work: Awaitable[T]) -> T:
    """Return the result of `work`, deferring the caller's cancellation until it is done.

    Use it for clean-up, and for work in threads. With `asyncio.shield`, a cancelled caller would
    return immediately and release locks that the work still needs. Use `asyncio.shield` only to
    wait for a task that is owned by other code.
    """
    task = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(task)
    except asyncio.CancelledError:
        while not task.done():
            try:
                await asyncio.wait([task])
            except asyncio.CancelledError:
                continue
        _retrieve_exception(task)
        raise


async def finish_in_thread(work: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Run blocking work in a thread, deferring the caller's cancellation until it is done.

    Use it for all work that changes files or the kernel's state; `asyncio.to_thread` is for reads.
    """
    # Unlike `asyncio.to_thread`, a future needs no task, which saves two event loop iterations.
    call = partial(contextvars.copy_context().run, work, *args, **kwargs)
    return await run_to_completion(asyncio.get_running_loop().run_in_executor(None, call))


async def wait_first(*awaitables: Awaitable[T]) -> T:
    """Return the result of the first awaitable to complete, or raise its error; cancel the rest.

    If several complete in one iteration of the loop, the earliest argument wins. All are done on
    return.
    """
    tasks = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return next(task for task in tasks if task.done()).result()
    finally:
        await _cancel_and_ignore_errors(tasks)


@asynccontextmanager
async def race(
    work: Awaitable[T], other: Awaitable[OtherT]
) -> AsyncIterator[tuple[asyncio.Future[T], asyncio.Future[OtherT]]]:
    """Wait until either awaitable is done, and yield both futures; cancel them after the block.

    Unlike `wait_first`, this shows which awaitable finished, and lets the other continue during the
    block. Exceptions are not raised, but stay in the futures.
    """
    tasks = asyncio.ensure_future(work), asyncio.ensure_future(other)
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        yield tasks
    finally:
        await _cancel_and_ignore_errors(tasks)


async def _cancel_and_ignore_errors(tasks: Iterable[asyncio.Future[Any]]) -> None:
    for task in tasks:
        task.add_done_callback(_retrieve_exception)
    await cancel(*tasks)


def _retrieve_exception(task: asyncio.Future[Any]) -> None:
    """Keep asyncio from logging "exception was never retrieved"."""
    if not task.cancelled():
        task.exception()


async def wait_forever() -> Never:
    """Wait until cancelled."""
    while True:
        await asyncio.get_running_loop().create_future()


def resolve_future(future: asyncio.Future[None]) -> None:
    """Complete the future, unless it was cancelled."""
    if not future.done():
        future.set_result(None)


async def wait_readable(descriptor: int) -> None:
    """Wait until a file descriptor is readable. Only one task at a time may wait for it."""
    loop = asyncio.get_running_loop()
    ready: asyncio.Future[None] = loop.create_future()
    loop.add_reader(descriptor, resolve_future, ready)
    try:
        await ready
    finally:
        loop.remove_reader(descriptor)


async def run_concurrently(*coroutines: Coroutine[Any, Any, T]) -> list[T]:
    """Run coroutines in a task group; return their results in order, or raise the first error."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(coroutine) for coroutine in coroutines]
    except BaseExceptionGroup as failures:
        raise unwrap_group(failures) from failures
    return [task.result() for task in tasks]


async def run_both(
    first: Coroutine[Any, Any, T], second: Coroutine[Any, Any, OtherT]
) -> tuple[T, OtherT]:
    """Like `run_concurrently`, for two results of different types."""
    results: list[Any] = await run_concurrently(first, second)
    return results[0], results[1]


def unwrap_group(error: BaseException) -> BaseException:
    """Return a group's first error, at any depth; return other errors unchanged."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


def first_error(errors: BaseExceptionGroup, error_type: type[_ErrorT]) -> _ErrorT | None:
    """Return the first error, which caused the others; None unless all are of the given type.

    Use this with `except BaseExceptionGroup` instead of `except*`. Before Python 3.11.4, an error
    raised under `except*` is wrapped in a group again, and Debian 12 has Python 3.11.2.
    """
    first = unwrap_group(errors)
    return first if isinstance(first, error_type) and errors.split(error_type)[1] is None else None
