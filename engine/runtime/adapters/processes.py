"""List a container's processes for `docker top`: pids from its cgroup, columns from `ps`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pwd
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from engine.core.process_table import DEFAULT_TITLES
from skep.api.errors import Expired, InvalidArgument
from skep.process.commands import run_command

_PS_TIMEOUT_S = 10.0
_PROC = Path("/proc")
_CGROUPS = Path("/sys/fs/cgroup")
_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
# Each of these cgroup v1 hierarchies contains all processes of a container.
_V1_CONTROLLERS = ("pids", "devices", "memory", "cpu")


class HostProcesses:
    """Implements `ProcessLister`."""

    async def list_pids(self, pid: int) -> frozenset[int]:
        """Return the pids of all processes in the cgroup of `pid` and its descendant cgroups."""
        return await asyncio.to_thread(_list_pids, pid)

    async def run_ps(self, arguments: Sequence[str]) -> str:
        """Return the output of `ps`. If `ps` is not installed, emulate `ps -ef` from /proc."""
        try:
            return await _run_ps(arguments)
        except FileNotFoundError:
            if list(arguments) != ["-ef"]:
                message = (
                    "the host has no ps (package procps): only the default columns can be shown"
                )
                raise InvalidArgument(message) from None
            return await asyncio.to_thread(_list_from_procfs)


async def _run_ps(arguments: Sequence[str]) -> str:
    env = {"PATH": os.defpath, "LC_ALL": "C.UTF-8"}
    try:
        result = await run_command("ps", *arguments, timeout_s=_PS_TIMEOUT_S, env=env)
    except TimeoutError as error:
        raise Expired(f"ps timed out after {_PS_TIMEOUT_S:g} s") from error
    if result.returncode != 0:
        reason = (
            result.stderr.decode(errors="replace").strip() or f"exit status {result.returncode}"
        )
        raise InvalidArgument(f"ps: {reason}")
    return result.stdout.decode(errors="replace")


def _list_pids(pid: int) -> frozenset[int]:
    cgroup = _find_cgroup(pid)
    if cgroup is None:
        return frozenset()
    pids: set[int] = set()
    for directory, _, names in os.walk(cgroup):
        if "cgroup.procs" in names:
            # The read fails if the cgroup was just deleted, or is threaded (EOPNOTSUPP).
            with contextlib.suppress(OSError):
                text = Path(directory, "cgroup.procs").read_text(encoding="ascii")
                pids.update(int(line) for line in text.split())
    return frozenset(pids)


def _find_cgroup(pid: int) -> Path | None:
    """Return the cgroup directory of the container that a process belongs to."""
    try:
        lines = (_PROC / str(pid) / "cgroup").read_text(encoding="utf-8").splitlines()
    except (FileNotFoundError, ProcessLookupError):
        return None
    paths: dict[str, str] = {}
    for line in lines:
        _, controllers, path = line.split(":", 2)
        paths.update(dict.fromkeys(controllers.split(","), path))
    for controller in _V1_CONTROLLERS:
        if controller in paths:
            return _CGROUPS / controller / paths[controller].lstrip("/")
    return _CGROUPS / paths[""].lstrip("/") if "" in paths else None


def _list_from_procfs() -> str:
    """Return the columns of `ps -ef`, read from /proc."""
    now_s = time.time()
    uptime_s = float((_PROC / "uptime").read_text(encoding="ascii").split()[0])
    rows = [" ".join(DEFAULT_TITLES)]
    for entry in _PROC.iterdir():
        if entry.name.isdecimal():
            # The process may exit while its files are read.
            with contextlib.suppress(OSError):
                rows.append(" ".join(_read_ps_row(entry, now_s - uptime_s)))
    return "\n".join(rows)


def _read_ps_row(proc_directory: Path, boot_time_s: float) -> Iterator[str]:
    """Yield the columns UID, PID, PPID, C, STIME, TTY, TIME and CMD of a /proc/PID directory."""
    stat = (proc_directory / "stat").read_text(encoding="utf-8", errors="replace")
    name = stat[stat.index("(") + 1 : stat.rindex(")")]
    fields = stat[stat.rindex(")") + 2 :].split()
    cmdline = (proc_directory / "cmdline").read_bytes().rstrip(b"\0").replace(b"\0", b" ")
    ppid, utime, stime, starttime = fields[1], fields[11], fields[12], fields[19]
    cpu_s = (int(utime) + int(stime)) // _TICKS_PER_S
    started = time.localtime(boot_time_s + int(starttime) / _TICKS_PER_S)
    yield _lookup_user_name(proc_directory.stat().st_uid)
    yield proc_directory.name
    yield ppid
    yield "0"
    yield time.strftime("%H:%M", started)
    yield "?"
    yield f"{cpu_s // 3600:02}:{cpu_s // 60 % 60:02}:{cpu_s % 60:02}"
    yield _mask_control_characters(cmdline.decode(errors="replace") or f"[{name}]")


def _mask_control_characters(text: str) -> str:
    """Replace each control character with a question mark, as `ps` does."""
    return "".join(character if character.isprintable() else "?" for character in text)


def _lookup_user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)
