"""Processes by descriptor: wait for their end without a thread, safe against reused pids."""

from __future__ import annotations

import asyncio
import contextlib
import os
import select


def start_time(pid: int) -> int | None:
    """Return field 22 of /proc/PID/stat, clock ticks since boot; None without such a process.

    A zombie does not count.
    """
    fields = _stat(pid)
    return int(fields[19]) if fields else None


def parent(pid: int) -> int | None:
    """Return the pid of a process's parent; None if there is no process."""
    fields = _stat(pid)
    return int(fields[1]) if fields else None


def _stat(pid: int) -> list[bytes]:
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            content = file.read()
    except OSError:
        return []
    # The command's name, in parentheses, may contain any character; the fields after it are plain.
    fields = content[content.rindex(b")") + 2 :].split()
    return [] if fields[0] in {b"Z", b"X"} else fields


def open_process(pid: int, started: int) -> int | None:
    """Return a descriptor of the process with this pid and start time; None if it is gone."""
    try:
        descriptor = os.pidfd_open(pid)
    except OSError:
        return None
    if start_time(pid) != started and not has_ended(descriptor):
        os.close(descriptor)
        return None
    return descriptor


def has_ended(descriptor: int) -> bool:
    """Return whether the process ended."""
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    return bool(poller.poll(0))


async def wait_and_reap(descriptor: int) -> None:
    """Return once the process has ended; a child of ours is reaped. The descriptor stays open."""
    await wait_for_exit(descriptor)
    reap(descriptor)


async def wait_for_exit(descriptor: int) -> None:
    """Return when the process has ended, without reaping it."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[None] = loop.create_future()
    loop.add_reader(descriptor, resolve_future, future)
    try:
        await future
    finally:
        loop.remove_reader(descriptor)


def resolve_future(future: asyncio.Future[None]) -> None:
    """Complete the future, unless it was cancelled."""
    if not future.done():
        future.set_result(None)


def exit_code(descriptor: int) -> int:
    """Reap an ended child of ours; return its exit code, or the negative signal that killed it."""
    found = os.waitid(os.P_PIDFD, descriptor, os.WEXITED)
    assert found is not None
    return found.si_status if found.si_code == os.CLD_EXITED else -found.si_status


def reap(descriptor: int) -> None:
    """Reap an ended process, if it is a child of ours."""
    with contextlib.suppress(ChildProcessError):
        os.waitid(os.P_PIDFD, descriptor, os.WEXITED | os.WNOHANG)
