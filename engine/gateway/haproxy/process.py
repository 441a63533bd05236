"""Start and kill HAProxy: a supervisor shell loop, the master process, and its workers.

The processes form one process group in their own session, so they outlive the daemon. They all
inherit an flock on the proxy's directory, which lets a later daemon detect whether any of them is
still running. All functions block.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import structlog

from engine.gateway.core.haproxy.config import PGID_FILE, SCRIPT, HostCapabilities
from engine.networks.adapters.netns import enter_network
from engine.runtime.adapters import pidfd
from engine.runtime.adapters.cgroup import move_to_cgroup
from skep.api.errors import Unsupported

log = structlog.get_logger(__name__)

_MIN_VERSION: Final = (2, 6)
_MAX_THREADS: Final = 8
_TIMEOUT_S: Final = 30
_SYSTEM_PATH: Final = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_NAMESPACE_FILE: Final = "namespace"
# Indexes into `pidfd.read_stat_fields`.
_STATE, _GROUP, _USER_TIME, _SYSTEM_TIME, _START_TIME = 0, 2, 11, 12, 19


class WorkerSample(NamedTuple):
    """A worker's CPU time, and whether one of its threads is runnable or waits for the disk."""

    pid: int
    cpu_ticks: int
    is_busy: bool


def find_binary() -> str:
    """Return the path of HAProxy. Errors: Unsupported if it is missing or too old."""
    requirement = "the HTTP gateway needs HAProxy {}.{} or newer".format(*_MIN_VERSION)
    binary = shutil.which("haproxy") or shutil.which("haproxy", path=_SYSTEM_PATH)
    if binary is None:
        raise Unsupported(f"{requirement}: install the package haproxy")
    result = subprocess.run(
        [binary, "-v"], capture_output=True, text=True, check=False, timeout=_TIMEOUT_S
    )
    version = re.search(r"version (\d+)\.(\d+)", result.stdout)
    if version is None or (int(version[1]), int(version[2])) < _MIN_VERSION:
        raise Unsupported(
            f"{requirement}, but {binary} has {version[0] if version else 'no version'}"
        )
    return os.path.abspath(binary)


def inspect_host() -> HostCapabilities:
    """Return the host capabilities that HAProxy's configuration depends on."""
    threads = min(len(os.sched_getaffinity(0)), _MAX_THREADS)
    return HostCapabilities(threads=threads, has_ipv6=os.path.exists("/proc/net/if_inet6"))


def is_running(directory: Path) -> bool:
    """Return whether any process of the HAProxy process group is still running."""
    if not directory.exists():
        return False
    with _lock(directory) as lock:
        return lock is None


def is_in_namespace(directory: Path, namespace: Path) -> bool:
    """Return whether HAProxy was started in the given network namespace."""
    path = directory / _NAMESPACE_FILE
    return path.exists() and path.read_text() == str(namespace.stat().st_ino)


def ensure_running(directory: Path, binary: str, namespace: Path, cgroup: str) -> None:
    """Start HAProxy if it is not running, which moves the calling thread into `namespace`."""
    with _lock(directory) as lock:
        if lock is None:
            return
        (directory / PGID_FILE).unlink(missing_ok=True)
        (directory / _NAMESPACE_FILE).write_text(str(namespace.stat().st_ino))
        enter_network(namespace)
        # The shell waits for EOF on stdin, so it is moved to the cgroup before it forks.
        with subprocess.Popen(
            ["/bin/sh", "-c", 'read _; exec /bin/sh "$@"', "sh", directory / SCRIPT, binary],
            cwd=directory,
            env={"PATH": _SYSTEM_PATH},
            pass_fds=[lock],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        ) as shell:
            try:
                if cgroup:
                    move_to_cgroup(cgroup, shell.pid)
            except OSError as error:
                log.warning("gateway.not_moved", cgroup=cgroup, reason=str(error))


def assemble_config(directory: Path) -> None:
    """Regenerate the configuration and map files from the slot files, before a reload."""
    environment = {"PATH": _SYSTEM_PATH}
    subprocess.run(
        ["/bin/sh", SCRIPT], cwd=directory, env=environment, check=True, timeout=_TIMEOUT_S
    )


def sample_worker(directory: Path) -> WorkerSample | None:
    """Sample the group's newest process, which is the current worker; None if there is none."""
    group_id = (directory / PGID_FILE).read_bytes().strip()
    stats = {int(n): pidfd.read_stat_fields(int(n)) for n in os.listdir("/proc") if n.isdigit()}
    members = [pid for pid, fields in stats.items() if fields and fields[_GROUP] == group_id]
    if not members:
        return None
    pid = max(members, key=lambda member: (int(stats[member][_START_TIME]), member))
    threads = (pidfd.read_stat_fields(int(name)) for name in os.listdir(f"/proc/{pid}/task"))
    is_busy = any(fields[_STATE] in (b"R", b"D") for fields in threads if fields)
    return WorkerSample(pid, int(stats[pid][_USER_TIME]) + int(stats[pid][_SYSTEM_TIME]), is_busy)


def kill(directory: Path) -> None:
    """Kill the process group. Its id cannot have been reused while the lock is still held."""
    if is_running(directory):
        with contextlib.suppress(FileNotFoundError, ValueError, ProcessLookupError):
            os.killpg(int((directory / PGID_FILE).read_text()), signal.SIGKILL)


@contextlib.contextmanager
def _lock(directory: Path) -> Iterator[int | None]:
    """Yield a descriptor that holds the lock; None if HAProxy's processes already hold it."""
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
