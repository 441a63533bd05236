"""Start and kill wireguard-go, for kernels without WireGuard. All functions block.

The process has its own session, so it outlives the daemon. It inherits an flock on its directory,
by which any daemon can tell whether it still runs. Its interface disappears when it ends.
"""

from __future__ import annotations

import fcntl
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import structlog

from engine.runtime.adapters.cgroup import move_to_cgroup
from engine.wireguard.tools import find_program
from skep.api.errors import Internal, Unsupported

log = structlog.get_logger(__name__)

_SOCKET_DIRECTORY: Final = Path("/var/run/wireguard")  # fixed in wg and wireguard-go
_PGID_FILE: Final = "pgid"
_TIMEOUT_S: Final = 10
_POLL_S: Final = 0.01


def find_wireguard_go() -> str:
    """Return the program's path; some packages call it `wireguard`. Errors: Unsupported."""
    if program := find_program("wireguard-go") or find_program("wireguard"):
        return program
    raise Unsupported(
        "the kernel lacks WireGuard: load its module wireguard, or install the package wireguard-go"
    )


def start(directory: Path, interface: str, cgroup: str) -> None:
    """Replace any earlier process, and return when the interface exists.

    Errors:  Unsupported if the program is missing; Internal; OSError.
    """
    program = find_wireguard_go()
    stop(directory, interface)
    directory.mkdir(mode=0o700, exist_ok=True)
    # The shell waits for EOF on stdin, so it is moved to the cgroup before the program forks.
    with (
        _lock(directory) as lock,
        subprocess.Popen(
            ["/bin/sh", "-c", 'read _; exec "$@"', "sh", program, interface],
            cwd="/",
            env={},
            pass_fds=[] if lock is None else [lock],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        ) as shell,
    ):
        try:
            (directory / _PGID_FILE).write_text(str(shell.pid))
            _move_to_cgroup(cgroup, shell.pid)
            output, _ = shell.communicate(timeout=_TIMEOUT_S)
        except (OSError, subprocess.TimeoutExpired) as error:
            os.killpg(shell.pid, signal.SIGKILL)
            raise Internal(f"wireguard-go does not start: {error}") from error
    if shell.returncode:
        reason = output.strip().rpartition("\n")[2] or f"exit code {shell.returncode}"
        raise Internal(f"wireguard-go does not start: {reason}")
    log.info("wireguard.userspace_started", interface=interface)


def stop(directory: Path, interface: str) -> None:
    """Kill the process, if any, and wait until its port is free. Errors: Internal; OSError."""
    if not directory.exists():
        return
    deadline_s = time.monotonic() + _TIMEOUT_S
    while _is_running(directory):
        if time.monotonic() > deadline_s:
            raise Internal(f"the wireguard-go process of {interface} does not end")
        # The group's id cannot have been reused while the lock is held.
        with suppress(FileNotFoundError, ValueError, ProcessLookupError):
            os.killpg(int((directory / _PGID_FILE).read_text()), signal.SIGKILL)
        time.sleep(_POLL_S)
    (_SOCKET_DIRECTORY / f"{interface}.sock").unlink(missing_ok=True)
    (directory / _PGID_FILE).unlink(missing_ok=True)
    directory.rmdir()


def _move_to_cgroup(cgroup: str, pid: int) -> None:
    try:
        if cgroup:
            move_to_cgroup(cgroup, pid)
    except OSError as error:
        log.warning("wireguard.not_moved", cgroup=cgroup, reason=str(error))


def _is_running(directory: Path) -> bool:
    with _lock(directory) as lock:
        return lock is None


@contextmanager
def _lock(directory: Path) -> Iterator[int | None]:
    """Yield a descriptor that holds the lock; None if wireguard-go holds it."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            yield None
        else:
            yield descriptor
    finally:
        os.close(descriptor)
