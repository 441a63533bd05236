"""Give a forked process the state that a program would inherit from the stub by `exec`."""

from __future__ import annotations

import ctypes
import mmap
import os
import resource
import signal
import struct
from pathlib import Path

from skep.process import linux

_ENTERED_NAMESPACES = ("net", "uts", "mnt")
_EQUAL_NAMESPACES = ("user", "pid", "pid_for_children", "ipc", "cgroup")
_EQUAL_STATUS = (
    "Uid", "Gid", "Groups", "Cap", "NoNewPrivs", "Seccomp", "TracerPid", "Cpus_allowed",
)  # fmt: skip
_RLIMITS = range(16)
_PR_SET_MM, _PR_SET_MM_MAP = 35, 14

_libc = ctypes.CDLL(None, use_errno=True)
_libc.sbrk.restype = ctypes.c_ulong
_mappings: list[mmap.mmap] = []  # the kernel reads them for as long as the process lives


class Unusual(Exception):
    """The stub differs from the server in a way that only a real start reproduces."""


def inherit_state(stub: int, command: list[str], environment: dict[str, str]) -> None:
    """Copy the stub's namespaces, limits, signals and environment, and lead a new session.

    Errors:  Unusual; OSError.
    """
    if os.getsid(stub) != stub:
        raise Unusual("the stub leads no session")
    if (theirs := _describe(stub)) != (ours := _describe(os.getpid())):
        raise Unusual(f"{theirs} differs from {ours}")
    os.setsid()
    for limit in _RLIMITS:
        resource.setrlimit(limit, resource.prlimit(stub, limit))
    status = _read_status(stub)
    os.umask(int(status["Umask"], 8))
    _ignore_signals(parse_signals(status["SigIgn"]))
    signal.pthread_sigmask(signal.SIG_SETMASK, parse_signals(status["SigBlk"]))
    _enter_namespaces(stub)
    os.environ.clear()
    os.environ.update(environment)
    _show_in_proc(command, [f"{name}={value}" for name, value in environment.items()])


def _describe(pid: int) -> list[object]:
    """Return the state that is compared, and not copied."""
    proc = Path("/proc", str(pid))
    return [
        [value for name, value in _read_status(pid).items() if name.startswith(_EQUAL_STATUS)],
        [(proc / "ns" / name).readlink() for name in _EQUAL_NAMESPACES],
        [(proc / name).read_text() for name in ("cgroup", "oom_score_adj")],
        [(proc / name).stat()[1:3] for name in ("root", "cwd", "exe")],  # inode and device
        os.getpriority(os.PRIO_PROCESS, pid),
        os.sched_getscheduler(pid),
    ]


def _read_status(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return dict(line.split(":", 1) for line in lines)


def parse_signals(mask: str) -> set[int]:
    """Return the signals of a mask in /proc/PID/status that a program may use."""
    return {number for number in signal.valid_signals() if int(mask, 16) >> (number - 1) & 1}


def _ignore_signals(ignored: set[int]) -> None:
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
        default = signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL
        signal.signal(number, signal.SIG_IGN if number in ignored else default)


def _enter_namespaces(stub: int) -> None:
    for name in _ENTERED_NAMESPACES:
        path = Path(f"/proc/{stub}/ns/{name}")
        if not path.samefile(f"/proc/self/ns/{name}"):
            with path.open("rb") as namespace:
                linux.setns(namespace.fileno(), 0)
    os.chdir(f"/proc/{stub}/cwd")


def _show_in_proc(command: list[str], variables: list[str]) -> None:
    """Set /proc/self/cmdline and environ, by which tests and Skep recognize a daemon."""
    ranges = []
    for words in (command, variables):
        text = b"".join(os.fsencode(word) + b"\0" for word in words)
        mapping = mmap.mmap(-1, len(text), mmap.MAP_PRIVATE)
        mapping.write(text)
        _mappings.append(mapping)
        start = ctypes.addressof(ctypes.c_char.from_buffer(mapping))
        ranges += [start, start + len(text)]
    # `struct prctl_mm_map` of prctl(2). Its other fields keep their values, numbered as in proc(5).
    stat = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    *segments, stack = (int(stat[number - 3]) for number in (26, 27, 45, 46, 47, 28))
    heap_end = _libc.sbrk(ctypes.c_long(0))
    layout = struct.pack("=12QIi", *segments, heap_end, stack, *ranges, 0, 0, -1)
    size, zero = ctypes.c_ulong(len(layout)), ctypes.c_ulong(0)
    failed = _libc.prctl(_PR_SET_MM, ctypes.c_ulong(_PR_SET_MM_MAP), layout, size, zero)
    if failed or _libc.sbrk(ctypes.c_long(0)) != heap_end:
        raise Unusual("cannot set the command line")
