"""Start conmon, talk to it over its pipes, and access the files in its directory."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

import msgspec

from engine.runtime.adapters import pidfd
from engine.runtime.adapters.cgroup import (
    count_oom_kills,
    count_slice_oom_kills,
    memory_cgroup,
    was_oom_killed_in_scope,
)
from engine.runtime.adapters.conmon_stream import ConmonStream, connect
from engine.runtime.adapters.runtime_command import get_runtime_name
from engine.runtime.core.runtime_errors import (
    RuntimeFailed,
    exit_code_for_error,
    format_create_error,
    format_exec_error,
    parse_last_error,
)
from engine.runtime.ports.runtime import ExecSpec, MonitoredProcess, MonitorSpec
from skep.api.errors import Internal
from skep.process import linux
from skep.process.tasks import run_to_completion

CREATE_TIMEOUT_S = 120.0
RUNTIME_LOG = "runtime.log"

_IDENTITY_FILE = "monitor.json"


class SyncMessage(msgspec.Struct):
    """A message on conmon's sync pipe: `data` is the pid, or negative on failure."""

    data: int
    message: str = ""


@dataclass(slots=True)
class SpawnedMonitor:
    """A monitor (conmon) that is starting up, and the daemon's ends of its pipes."""

    pid: int
    sync_pipe: int  # read end; conmon reports the pid or an error
    start_pipe: int  # write end; conmon waits for a byte at startup, and again before an exec
    attach_pipe: int = -1  # read end; an exec's conmon reports that the attach socket is ready

    @property
    def pipes(self) -> list[int]:
        """The descriptors of the pipes."""
        return [pipe for pipe in (self.sync_pipe, self.start_pipe, self.attach_pipe) if pipe >= 0]

    def resume(self) -> None:
        """Unblock the monitor, which is waiting for a byte on the start pipe."""
        with contextlib.suppress(BrokenPipeError):  # an early exit is detected on the sync pipe
            os.write(self.start_pipe, b"\0")

    def close(self) -> None:
        """Close the pipes."""
        for pipe in self.pipes:
            os.close(pipe)


async def attach_before_exec(directory: Path, spawned: SpawnedMonitor) -> ConmonStream:
    """Connect to an exec's monitor before it runs anything; after a failure, kill the monitor."""
    try:
        async with asyncio.timeout(CREATE_TIMEOUT_S):
            await read_line(spawned.attach_pipe)
        return await connect(directory)
    except BaseException as error:
        await run_to_completion(kill_monitor(spawned.pid))
        if isinstance(error, TimeoutError):
            raise Internal("the monitor did not start in time") from error
        raise


def start_detached(
    arguments: list[str], directory: Path, environment: dict[str, str], descriptors: list[int]
) -> int:
    """Start a program in its own session, passing it `descriptors`; return its pid."""
    process = subprocess.Popen(
        arguments,
        cwd=directory,
        env=environment,
        pass_fds=descriptors,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    # The daemon reaps the process through a pidfd. Mark it as finished, so that `subprocess` never
    # waits on its pid, which may have been reused by another process.
    process.returncode = 0
    return process.pid


async def read_line(descriptor: int) -> bytes:
    """Return the first line from a pipe, or b"" if it is closed before anything is written."""
    os.set_blocking(descriptor, False)
    loop = asyncio.get_running_loop()
    line_future: asyncio.Future[bytes] = loop.create_future()
    buffer = bytearray()

    def on_readable() -> None:
        try:
            part = os.read(descriptor, 65536)
        except BlockingIOError:
            return
        buffer.extend(part)
        if (not part or b"\n" in part) and not line_future.done():
            line_future.set_result(bytes(buffer.partition(b"\n")[0]))

    loop.add_reader(descriptor, on_readable)
    try:
        return await line_future
    finally:
        loop.remove_reader(descriptor)


async def kill_monitor(pid: int) -> None:
    """Kill and reap a failed monitor, which also ends the runtime process that it started."""
    try:
        descriptor = linux.pidfd_open(pid)
    except OSError:
        return
    try:
        with contextlib.suppress(OSError):
            linux.pidfd_send_signal(descriptor, signal.SIGKILL)
        await pidfd.wait_and_reap(descriptor)
    finally:
        os.close(descriptor)


def _read_runtime_error(directory: Path, sync_message: SyncMessage) -> str:
    try:
        runtime_log = (directory / RUNTIME_LOG).read_bytes()
    except OSError:
        runtime_log = b""
    return parse_last_error(runtime_log, sync_message.message)


def check_create(spec: MonitorSpec, sync_message: SyncMessage) -> None:
    """Raise RuntimeFailed if the runtime could not create the container."""
    if sync_message.data <= 0:
        reason = _read_runtime_error(spec.bundle, sync_message)
        raise RuntimeFailed(
            format_create_error(reason, get_runtime_name(spec.runtime)), exit_code_for_error(reason)
        )


def check_exec(spec: ExecSpec, sync_message: SyncMessage) -> None:
    """Raise RuntimeFailed if the runtime could not start an exec's process."""
    if sync_message.data <= 0:
        reason = _read_runtime_error(spec.directory, sync_message)
        raise RuntimeFailed(
            format_exec_error(reason, get_runtime_name(spec.runtime)), _exec_exit_code(reason)
        )


def _exec_exit_code(reason: str) -> int:
    """Return 127 if the command was not found, and 126 for any other failure."""
    code = exit_code_for_error(reason)
    return 126 if code == 128 else code


class MonitorIdentity(msgspec.Struct):
    """The content of monitor.json, which lets a restarted daemon find the monitor again."""

    monitor_pid: int
    monitor_start: int
    pid: int
    memory_cgroup: str = ""
    slice_oom_kills: int = 0  # the systemd slice's OOM kill count when the process started


def save_identity(directory: Path, monitor_pid: int, pid: int) -> MonitoredProcess:
    """Write monitor.json for a monitor and its process, and return the monitored process."""
    start_time = pidfd.start_time(monitor_pid) or 0
    cgroup = memory_cgroup(pid)
    identity = MonitorIdentity(monitor_pid, start_time, pid, cgroup, count_slice_oom_kills(cgroup))
    (directory / _IDENTITY_FILE).write_bytes(msgspec.json.encode(identity))
    return MonitoredProcess(directory, monitor_pid, start_time, pid)


def read_identity(directory: Path) -> MonitorIdentity | None:
    """Read monitor.json; return None if it is missing or invalid."""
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
