"""Wait for a process to exit with a pidfd, which needs no thread and is safe against pid reuse."""

from __future__ import annotations

import contextlib
import os
import select

from skep.process import linux
from skep.process.tasks import wait_readable


def start_time(pid: int) -> int | None:
    """Return a process's start time in clock ticks since boot, or None if it does not exist.

    This is field 22 of /proc/PID/stat. A zombie counts as nonexistent.
    """
    fields = read_stat_fields(pid)
    return int(fields[19]) if fields else None


def parent(pid: int) -> int | None:
    """Return the pid of a process's parent, or None if the process does not exist."""
    fields = read_stat_fields(pid)
    return int(fields[1]) if fields else None


def read_stat_fields(pid: int) -> list[bytes]:
    """Return the /proc/PID/stat fields after the command name, or [] if the process has exited."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            content = file.read()
    except OSError:
        return []
    # The command name, in parentheses, may contain any character, so split after the last ")".
    fields = content[content.rindex(b")") + 2 :].split()
    return [] if fields[0] in {b"Z", b"X"} else fields


def open_process(pid: int, expected_start_time: int) -> int | None:
    """Open a pidfd for the process with this pid and start time; None if it no longer exists."""
    try:
        pidfd = linux.pidfd_open(pid)
    except OSError:
        return None
    if start_time(pid) != expected_start_time and not has_exited(pidfd):
        os.close(pidfd)
        return None
    return pidfd


def has_exited(pidfd: int) -> bool:
    """Return whether the process has exited."""
    poller = select.poll()
    poller.register(pidfd, select.POLLIN)
    return bool(poller.poll(0))


async def wait_and_reap(pidfd: int) -> None:
    """Wait for the process to exit, and reap it if it is our child. The descriptor stays open."""
    await wait_for_exit(pidfd)
    reap(pidfd)


async def wait_for_exit(pidfd: int) -> None:
    """Wait for the process to exit, without reaping it."""
    await wait_readable(pidfd)


def exit_code(pidfd: int) -> int:
    """Reap an exited child; return its exit code, or -N if it was killed by signal N."""
    info = os.waitid(linux.P_PIDFD, pidfd, os.WEXITED)
    assert info is not None
    return info.si_status if info.si_code == os.CLD_EXITED else -info.si_status


def reap(pidfd: int) -> None:
    """Reap an exited process, if it is our child."""
    with contextlib.suppress(ChildProcessError):
        os.waitid(linux.P_PIDFD, pidfd, os.WEXITED | os.WNOHANG)
