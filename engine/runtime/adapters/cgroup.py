"""Locate and freeze cgroups (v1 and v2), detect OOM kills, and move processes between cgroups."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from skep.process import linux

MOUNT = Path("/sys/fs/cgroup")
# The delay between the two migrations of `MigrationWarmup`. A migration speeds up others for at
# least 10 ms, and the runtime migrates the container's process 10 to 25 ms after it is launched.
_WARMUP_GAP_S = 0.008
_SCOPE = re.compile(r"(?P<slice>.*)/(?P<unit>skep-\w+\.scope)")
_MAX_RECORD_BYTES = 8192

_CPUSET_FILES = ("cpuset.cpus", "cpuset.mems")


class MigrationWarmup:
    """Speeds up the runtime's migration of a process into a container's cgroup.

    After an idle period, the first migration waits for an RCU grace period of 6 to 16 ms;
    migrations that follow soon after do not. While the runtime is still starting, the daemon
    therefore migrates itself to its current cgroup, so that the wait overlaps with that startup.
    """

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(1, thread_name_prefix="cgroup")
        self._future: asyncio.Future[None] | None = None

    def prepare(self) -> None:
        """Start a warm-up in the background, unless one is already running."""
        if self._future is None or self._future.done():
            loop = asyncio.get_running_loop()
            self._future = loop.run_in_executor(self._executor, _migrate_self_twice)

    async def wait(self) -> None:
        """Wait for the current warm-up, if any."""
        if self._future is not None:
            await self._future


def _migrate_self_twice() -> None:
    # Best effort: without the warm-up, containers just start more slowly.
    with contextlib.suppress(OSError):
        procs_file = _get_own_procs_file()
        own_pid = str(os.getpid())
        procs_file.write_text(own_pid)
        time.sleep(_WARMUP_GAP_S)
        procs_file.write_text(own_pid)


def _get_own_procs_file() -> Path:
    """Return the cgroup.procs file of one of this process's cgroups. Errors: OSError."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        procs_file = Path(f"{MOUNT}/{controllers.removeprefix('name=')}{path}", "cgroup.procs")
        if procs_file.exists():
            return procs_file
    raise FileNotFoundError(MOUNT)


def is_unified(mount: Path = MOUNT) -> bool:
    """Return whether the host uses cgroup v2."""
    return (mount / "cgroup.controllers").exists()


def list_hierarchies(mount: Path = MOUNT) -> Iterator[Path]:
    """Yield the cgroup v2 hierarchy, or each v1 hierarchy once."""
    if is_unified(mount):
        yield mount
        return
    for entry in os.scandir(mount):
        if entry.is_dir(follow_symlinks=False) and Path(entry, "cgroup.procs").exists():
            yield Path(entry)


def memory_cgroup(pid: int) -> str:
    """Return the directory of a process's memory cgroup, or "" if there is none."""
    if not linux.HAS_CGROUPS:  # the process shares the cgroup of the user's session
        return ""
    try:
        lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    except OSError:
        return ""
    unified_path = ""
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return f"{MOUNT}/memory{path}"
        if not controllers:
            unified_path = f"{MOUNT}{path}"
    return unified_path


def count_oom_kills(directory: str) -> int:
    """Return how many processes of this cgroup the OOM killer has killed."""
    for name in ("memory.oom_control", "memory.events"):
        try:
            lines = Path(directory, name).read_text().splitlines()
        except OSError:
            continue
        counts = dict(line.split(maxsplit=1) for line in lines if " " in line)
        return int(counts.get("oom_kill", "0"))
    return 0


def count_slice_oom_kills(cgroup: str) -> int:
    """Return the OOM kill count of a cgroup's parent slice, or 0 if it is unknown."""
    if scope := _SCOPE.match(cgroup):
        with contextlib.suppress(OSError, ValueError):
            fields = Path(scope["slice"], "memory.events").read_text().split()
            return int(fields[fields.index("oom_kill") + 1])
    return 0


def was_oom_killed_in_scope(
    cgroup: str, pid: int, kills_at_start: int, log_path: str = "/dev/kmsg"
) -> bool:
    """Return whether the OOM killer has killed a process in the container's systemd scope.

    systemd removes an empty scope immediately, along with its OOM counter. The slice's counter
    still includes those kills, and the kernel log names the victims.
    """
    scope, new_kills = _SCOPE.match(cgroup), count_slice_oom_kills(cgroup) - kills_at_start
    if scope is None or new_kills <= 0:
        return False
    text, slice_name = _read_kernel_log(log_path), Path(scope["slice"]).name
    victims = re.findall(rf"task_memcg=[^,]*/{re.escape(slice_name)}/([^,/]+)", text)
    # Also match by pid: the kernel rate-limits only the lines that name a cgroup.
    return scope["unit"] in victims[-new_kills:] or f"Killed process {pid} (" in text


def _read_kernel_log(path: str) -> str:
    """Return the kernel's log buffer, or "" if the daemon may not read it."""
    records = []
    with (
        contextlib.suppress(OSError),
        open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", 0) as log,
    ):
        while record := log.read(_MAX_RECORD_BYTES):
            records.append(record)
    return b"".join(records).decode(errors="replace")


def move_to_cgroup(cgroup: str, pid: int, mount: Path = MOUNT) -> None:
    """Move a process into a cgroup, which is created if missing. Errors: OSError.

    A monitor (conmon) needs this to outlive the daemon under Kubernetes, which kills every process
    in a pod's cgroup when the pod stops. It is not needed under systemd with KillMode=process.
    """
    for hierarchy in list_hierarchies(mount):
        directory = hierarchy
        for name in Path(cgroup.strip("/")).parts:
            directory = directory / name
            directory.mkdir(exist_ok=True)
            _inherit_cpuset(directory)
        (directory / "cgroup.procs").write_text(str(pid))


def _inherit_cpuset(directory: Path) -> None:
    """Copy the parent's cpuset to a v1 cgroup, which rejects processes until its cpuset is set."""
    for name in _CPUSET_FILES:
        file = directory / name
        if (directory / "tasks").exists() and file.exists() and not file.read_text().strip():
            file.write_text((directory.parent / name).read_text())


# Freeze and thaw a cgroup as the runtime does, without starting the runtime.
#
# The runtime reads the paused state from the kernel and does not store it, so these functions can
# be mixed with `runc pause` and `runc resume`.

_TIMEOUT_S = 1.0
_POLL_S = 0.001


def set_frozen(cgroups: Mapping[str, str], *, frozen: bool) -> bool:
    """Freeze or thaw a cgroup and wait for completion; return False on failure or timeout.

    `cgroups` maps controllers to directories; the key "" is for cgroup v2. Blocks for at most
    a second. If freezing fails, the cgroup is thawed again.
    """
    if directory := cgroups.get("freezer"):
        return _set_frozen_v1(Path(directory), frozen=frozen)
    if directory := cgroups.get(""):
        return _set_frozen_v2(Path(directory), frozen=frozen)
    return False


def _set_frozen_v1(cgroup: Path, *, frozen: bool) -> bool:
    target = "FROZEN" if frozen else "THAWED"
    state = cgroup / "freezer.state"
    deadline = time.monotonic() + _TIMEOUT_S
    try:
        while True:
            # A newly forked process can escape the freeze, so write the state on every attempt.
            state.write_text(target)
            if state.read_text().strip() == target:
                return True
            if time.monotonic() > deadline:
                break
            time.sleep(_POLL_S)
        if frozen:
            state.write_text("THAWED")
    except OSError:
        return False
    return False


def _set_frozen_v2(cgroup: Path, *, frozen: bool) -> bool:
    expected = f"frozen {int(frozen)}"
    deadline = time.monotonic() + _TIMEOUT_S
    try:
        (cgroup / "cgroup.freeze").write_text(str(int(frozen)))
        while expected not in (cgroup / "cgroup.events").read_text().splitlines():
            if time.monotonic() > deadline:
                (cgroup / "cgroup.freeze").write_text("0")
                return False
            time.sleep(_POLL_S)
    except OSError:
        return False
    return True
