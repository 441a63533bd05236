"""Access a plugin's file system with a timeout, because a hung mount can block forever."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

from engine.ports.plugins import PluginUnavailable

T = TypeVar("T")

MAX_BLOCKED_THREADS: Final = 64  # per plugin


async def access_files(plugin: str, work: Callable[[], T], timeout_s: float) -> T:
    """Run `work` in a new thread, and abandon that thread after the time-out.

    The event loop's pool is small, so a few blocked threads there would stop the whole daemon.

    Errors:  PluginUnavailable; any error raised by `work`.
    """
    blocked_name = f"blocked:{plugin}"
    hang_error = PluginUnavailable(plugin, "mount point", "the file system hangs")
    if sum(thread.name == blocked_name for thread in threading.enumerate()) >= MAX_BLOCKED_THREADS:
        raise hang_error
    result: Future[T] = Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:
            result.set_exception(error)

    thread = threading.Thread(target=run, name=f"plugin:{plugin}", daemon=True)
    thread.start()
    try:
        return await asyncio.wait_for(asyncio.wrap_future(result), timeout_s)
    except TimeoutError:
        raise hang_error from None
    finally:
        if not result.done():
            thread.name = blocked_name


def probe_directory(path: Path) -> None:
    """Block until a directory can be listed. Errors are left for the next access to report."""
    with suppress(OSError), os.scandir(path) as entries:
        next(entries, None)
