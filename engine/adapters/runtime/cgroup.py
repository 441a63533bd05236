"""The control group of a process, in version 1 and 2 of the interface."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")
# The kernel's fast state lasts at least 10 ms; a runtime needs it 10 to 25 ms after its start.
_EXTENDED_S = 0.008


class MigrationWarmup:
    """Speeds up the moves of processes between control groups that a runtime makes.

    After a pause, the kernel delays the first move by a grace period of 6 to 16 ms, but not the
    moves that follow soon. So while a runtime is still starting, we move ourselves to our present
    group: the delay then passes during its start.
    """

    def __init__(self) -> None:
        self._lane = ThreadPoolExecutor(1, thread_name_prefix="cgroup")
        self._going: asyncio.Future[None] | None = None

    def prepare(self) -> None:
        """Start in the background; one preparation at a time serves all callers."""
        if self._going is None or self._going.done():
            loop = asyncio.get_running_loop()
            self._going = loop.run_in_executor(self._lane, _stay_twice)

    async def done(self) -> None:
        """Return once no preparation is running."""
        if self._going is not None:
            await self._going


def _stay_twice() -> None:
    # If the host does not permit this, starts are only slower.
    with contextlib.suppress(OSError):
        members = _own_members()
        own_pid = str(os.getpid())
        members.write_text(own_pid)
        time.sleep(_EXTENDED_S)
        members.write_text(own_pid)


def _own_members() -> Path:
    """Return the file that lists the processes of one of our groups. Errors: OSError."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        members = Path(f"{MOUNT}/{controllers.removeprefix('name=')}{path}", "cgroup.procs")
        if members.exists():
            return members
    raise FileNotFoundError(MOUNT)


def is_unified(mount: Path = MOUNT) -> bool:
    """Return whether the machine has version 2 of the interface."""
    return (mount / "cgroup.controllers").exists()


def hierarchies(mount: Path = MOUNT) -> Iterator[Path]:
    """Yield the hierarchy of version 2, or each one of version 1 once."""
    if is_unified(mount):
        yield mount
        return
    for entry in os.scandir(mount):
        if entry.is_dir(follow_symlinks=False) and Path(entry, "cgroup.procs").exists():
            yield Path(entry)


def memory_cgroup(pid: int) -> str:
    """Return the directory of the group that accounts a process's memory, "" if there is none."""
    try:
        lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    except OSError:
        return ""
    unified = ""
    for line in lines:
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return f"{MOUNT}/memory{path}"
        if not controllers:
            unified = f"{MOUNT}{path}"
    return unified


def has_oom_kill(directory: str) -> bool:
    """Return whether the kernel killed a process of this group because memory ran out."""
    for name in ("memory.oom_control", "memory.events"):
        try:
            lines = Path(directory, name).read_text().splitlines()
        except OSError:
            continue
        counts = dict(line.split(maxsplit=1) for line in lines if " " in line)
        return counts.get("oom_kill", "0") != "0"
    return False
