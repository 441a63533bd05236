"""pidfds: wait for a process to exit without a thread, and safely against pid reuse."""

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
    if start_time(pid) != started and not has_exited(descriptor):
        os.close(descriptor)
        return None
    return descriptor


def has_exited(descriptor: int) -> bool:
    """Return whether the process has exited."""
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    return bool(poller.poll(0))


async def wait_and_reap(descriptor: int) -> None:
    """Wait for the process to exit, and reap it if it is our child. The descriptor stays open."""
    await wait_for_exit(descriptor)
    reap(descriptor)


async def wait_for_exit(descriptor: int) -> None:
    """Wait for the process to exit, without reaping it."""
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
    """Reap an exited child; return its exit code, or the negated signal that killed it."""
    info = os.waitid(os.P_PIDFD, descriptor, os.WEXITED)
    assert info is not None
    return info.si_status if info.si_code == os.CLD_EXITED else -info.si_status


def reap(descriptor: int) -> None:
    """Reap an exited process, if it is our child."""
    with contextlib.suppress(ChildProcessError):
        os.waitid(os.P_PIDFD, descriptor, os.WEXITED | os.WNOHANG)
