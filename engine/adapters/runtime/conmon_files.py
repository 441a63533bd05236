"""The files in a monitor's directory: its identity, its control fifo and the OOM marker."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from engine.adapters.runtime import pidfd
from engine.adapters.runtime.cgroup import (
    count_oom_kills,
    count_slice_oom_kills,
    memory_cgroup,
    was_oom_killed_in_scope,
)
from engine.ports.runtime import MonitoredProcess
from skep.api.errors import Internal

_IDENTITY_FILE = "monitor.json"


class MonitorIdentity(msgspec.Struct):
    """The content of monitor.json, which lets a restarted daemon find the monitor again."""

    monitor_pid: int
    monitor_start: int
    pid: int
    memory_cgroup: str = ""
    slice_oom_kills: int = 0  # the slice's OOM kill count when the process started


def save_identity(directory: Path, monitor_pid: int, pid: int) -> MonitoredProcess:
    """Record a monitor and its process in the directory, and return them."""
    start_time = pidfd.start_time(monitor_pid) or 0
    cgroup = memory_cgroup(pid)
    identity = MonitorIdentity(monitor_pid, start_time, pid, cgroup, count_slice_oom_kills(cgroup))
    (directory / _IDENTITY_FILE).write_bytes(msgspec.json.encode(identity))
    return MonitoredProcess(directory, monitor_pid, start_time, pid)


def read_identity(directory: Path) -> MonitorIdentity | None:
    """Return the recorded monitor, or None if there is no valid record."""
    try:
        return msgspec.json.decode((directory / _IDENTITY_FILE).read_bytes(), type=MonitorIdentity)
    except (OSError, msgspec.MsgspecError):
        return None


def was_oom_killed(directory: Path) -> bool:
    """Return whether the OOM killer has killed a process of the container."""
    # The monitor may miss the OOM event if the exit follows immediately, so also check the cgroup's
    # oom_kill counter. The cgroup exists until the runtime deletes it, except for a systemd
    # scope, which is removed as soon as it is empty.
    if (directory / "oom").exists():
        return True
    identity = read_identity(directory)
    return identity is not None and (
        count_oom_kills(identity.memory_cgroup) > 0
        or was_oom_killed_in_scope(identity.memory_cgroup, identity.pid, identity.slice_oom_kills)
    )


def send_command(directory: Path, message: str) -> None:
    """Write to the control fifo. Errors: Internal if the monitor is gone."""
    try:
        descriptor = os.open(directory / "ctl", os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        raise Internal(f"cannot reach the monitor: {error.strerror}") from error
    try:
        os.write(descriptor, message.encode())
    finally:
        os.close(descriptor)
