"""Monitors: one conmon per process, which keeps its stdio, log and exit status without the daemon.

conmon gets its options as arguments and communicates through pipes (its first line has the pid or
the error), a fifo `ctl` (terminal size, reopening the log), a socket `attach`, and the files `exit`
and `oom`, all in the given directory. It stays our child (`--sync`), in its own session: that saves
a second fork, and it still outlives the daemon.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import signal
import subprocess
import sys
import termios
import time
from dataclasses import dataclass
from pathlib import Path

import msgspec
import structlog

from api.errors import Internal
from engine.adapters.runtime import pidfd
from engine.adapters.runtime.cgroup import MigrationWarmup, has_oom_kill, memory_cgroup
from engine.adapters.runtime.conmon_stream import ConmonStream, connect
from engine.adapters.runtime.late_output import LateOutput, open_output_pipes
from engine.adapters.runtime.monitor_cgroup import move_to_cgroup
from engine.adapters.runtime.runtime_command import (
    find_binary,
    global_arguments,
    name_of,
    state_root,
)
from engine.core.errors import RuntimeFailed
from engine.core.runtime.runtime_errors import (
    create_failure,
    exec_failure,
    exit_code_of,
    last_error,
)
from engine.ports.runtime import ExecSpec, MonitoredProcess, MonitorExit, MonitorSpec
from engine.settings import LiveSettings, RuntimeBinary
from process.tasks import finish_in_thread, run_to_completion

log = structlog.get_logger(__name__)

_CREATE_TIMEOUT_S = 120.0
_IDENTITY = "monitor.json"
_RUNTIME_LOG = "runtime.log"
_MAX_TMPDIR_LENGTH = 80
_MAX_SIDE = 1000


class _Report(msgspec.Struct):
    """A line of the monitor: `data` is the pid, or negative on failure."""

    data: int
    message: str = ""


class _Identity(msgspec.Struct):
    monitor_pid: int
    monitor_start: int
    pid: int
    memory_cgroup: str = ""


@dataclass(slots=True)
class _Spawned:
    pid: int
    reports: int  # read end of the pipe for the pid
    attached: int = -1  # read end of the pipe that reports the attach socket
    start_pipe: int = -1  # write end of the pipe that lets an exec run


class Conmon:
    """Implements `Monitor`."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._warmup = MigrationWarmup()
        self._waits: dict[tuple[int, int], asyncio.Task[MonitorExit]] = {}

    async def create(self, spec: MonitorSpec) -> MonitoredProcess:
        """Create a container; see the port."""
        target = f"k8s-file:{spec.log_path}" if spec.log_path else "none"
        arguments = [
            *self._arguments(spec.runtime, spec.container_id, spec.bundle),
            *("-n", spec.container_id, "-l", target),
            *_stdio_flags(tty=spec.tty, stdin=spec.stdin, leave_stdin_open=spec.leave_stdin_open),
        ]
        spawned = self._spawn(arguments, spec.bundle, is_exec=False)
        try:
            report = await self._read_report(spawned)
        finally:
            os.close(spawned.reports)
        _check_create(spec, report)
        return _save_identity(spec.bundle, spawned.pid, report.data)

    async def exec(self, spec: ExecSpec) -> tuple[MonitoredProcess, ConmonStream]:
        """Run a process in a container; see the port."""
        arguments = [
            *self._arguments(spec.runtime, spec.container_id, spec.directory),
            *("-l", "none", "-e", "--exec-attach"),
            *("--exec-process-spec", str(spec.directory / "process.json")),
            *_stdio_flags(tty=spec.tty, stdin=spec.stdin, leave_stdin_open=False),
        ]
        spawned = self._spawn(arguments, spec.directory, is_exec=True)
        try:
            stream = await _connect_early(spec.directory, spawned)
            try:
                if not spec.tty:
                    inherited = (spawned.reports, spawned.attached, spawned.start_pipe)
                    pipes = open_output_pipes(spawned.pid, inherited, stdin=spec.stdin)
                    stream.follow(LateOutput(pipes))
                os.write(spawned.start_pipe, b"\0")
                report = await self._read_report(spawned)
                _check_exec(spec, report)
            except BaseException:
                stream.close()
                raise
        finally:
            for descriptor in (spawned.reports, spawned.attached, spawned.start_pipe):
                os.close(descriptor)
        stream.watch(report.data)
        return _save_identity(spec.directory, spawned.pid, report.data), stream

    async def attach(self, directory: Path) -> ConmonStream:
        """Connect to a created or running process. Errors: Internal if its monitor is gone."""
        identity = _read_identity(directory)
        stream = await connect(directory)
        if identity is not None:
            stream.watch(identity.pid)
        return stream

    def resize(self, directory: Path, height: int, width: int) -> None:
        """Set the terminal's size in characters.

        Newer monitors accept no side above 1000, older ones accept any: all get the nearest
        permitted size first.
        """
        nearest = min(height, _MAX_SIDE), min(width, _MAX_SIDE)
        for size in dict.fromkeys([nearest, (height, width)]):
            _send_command(directory, f"1 {size[0]} {size[1]}\n")

    def reopen_log(self, directory: Path) -> None:
        """Make the monitor reopen its log file."""
        _send_command(directory, "2 0 0\n")

    def has_unread_commands(self, directory: Path) -> bool:
        """Return whether the control fifo has unread commands; False if the monitor is gone."""
        try:
            pipe = os.open(directory / "ctl", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError:
            return False
        try:
            unread = fcntl.ioctl(pipe, termios.FIONREAD, bytes(4))
        finally:
            os.close(pipe)
        return int.from_bytes(unread, sys.byteorder) > 0

    def adopt(self, directory: Path) -> MonitoredProcess | None:
        """Find the monitor that an earlier daemon started; None if it is gone."""
        identity = _read_identity(directory)
        if identity is None or pidfd.start_time(identity.monitor_pid) != identity.monitor_start:
            return None
        return MonitoredProcess(
            directory, identity.monitor_pid, identity.monitor_start, identity.pid
        )

    async def wait(self, monitored: MonitoredProcess) -> MonitorExit:
        """Return once the process has exited and the log holds all its output.

        Several callers may wait concurrently.
        """
        key = (monitored.monitor_pid, monitored.monitor_start)
        task = self._waits.get(key)
        if task is None:
            task = asyncio.create_task(self._wait(monitored), name=f"monitor:{key[0]}")
            self._waits[key] = task
            task.add_done_callback(lambda _: self._waits.pop(key, None))
        return await asyncio.shield(task)

    def last_exit(self, directory: Path) -> MonitorExit | None:
        """Return the monitor's record of an exit that no daemon saw, None if there is none."""
        try:
            with (directory / "exit").open("rb") as file:
                code = int(file.read(16))
                finished_ns = os.fstat(file.fileno()).st_mtime_ns
        except (OSError, ValueError):
            return None
        return MonitorExit(code, _was_oom_killed(directory), finished_ns)

    async def _wait(self, monitored: MonitoredProcess) -> MonitorExit:
        descriptor = pidfd.open_process(monitored.monitor_pid, monitored.monitor_start)
        if descriptor is not None:
            try:
                await pidfd.wait_and_reap(descriptor)
            finally:
                os.close(descriptor)
        exit_status = self.last_exit(monitored.directory)
        if exit_status is not None:
            return exit_status
        log.warning("monitor.lost", directory=str(monitored.directory), pid=monitored.pid)
        return MonitorExit(None, _was_oom_killed(monitored.directory), time.time_ns())

    def _arguments(self, runtime: RuntimeBinary, container_id: str, directory: Path) -> list[str]:
        exec_root = self._settings.current.exec_root
        state_root(exec_root, runtime).mkdir(mode=0o700, parents=True, exist_ok=True)
        arguments = [
            find_binary(self._settings.current.monitor_path),
            *("--api-version", "1", "--sync", "--no-sync-log", "--full-attach"),
            *("-c", container_id, "-u", container_id, "-r", find_binary(runtime.path)),
            *("-b", str(directory), "-p", str(directory / "pid")),
            *("--exit-dir", str(directory), "--persist-dir", str(directory)),
            *("--log-level", "error"),
        ]
        for argument in global_arguments(exec_root, runtime, directory / _RUNTIME_LOG):
            arguments += ["--runtime-arg", argument]
        return arguments

    def _spawn(self, arguments: list[str], directory: Path, *, is_exec: bool) -> _Spawned:
        """Start a monitor in its directory, where it leaves the file `oom`."""
        self._warmup.prepare()
        reports, reports_child = os.pipe()
        spawned = _Spawned(0, reports)
        environment = {"PATH": os.environ.get("PATH", os.defpath)}
        environment["_OCI_SYNCPIPE"] = str(reports_child)
        exec_root = str(self._settings.current.exec_root)
        if len(exec_root) < _MAX_TMPDIR_LENGTH:
            environment["TMPDIR"] = exec_root
        children = [reports_child]
        if is_exec:
            spawned.attached, attached_child = os.pipe()
            start_child, spawned.start_pipe = os.pipe()
            os.write(spawned.start_pipe, b"\0")  # the first wait is for a cgroup that we do not set
            environment["_OCI_ATTACHPIPE"] = str(attached_child)
            environment["_OCI_STARTPIPE"] = str(start_child)
            children += [attached_child, start_child]
        try:
            spawned.pid = _start(arguments, directory, environment, children)
        except OSError as error:
            for descriptor in (reports, spawned.attached, spawned.start_pipe):
                if descriptor >= 0:
                    os.close(descriptor)
            raise Internal(f"cannot start the monitor: {error.strerror}") from error
        finally:
            for descriptor in children:
                os.close(descriptor)
        return spawned

    async def _read_report(self, spawned: _Spawned) -> _Report:
        """Read the result of the start; on failure, the monitor has exited on return."""
        if cgroup := self._settings.current.monitor_cgroup:
            try:
                await finish_in_thread(move_to_cgroup, cgroup, spawned.pid)
            except OSError as error:
                log.warning("monitor.not_moved", cgroup=cgroup, reason=str(error))
        try:
            async with asyncio.timeout(_CREATE_TIMEOUT_S):
                line = await _read_line(spawned.reports)
            report = msgspec.json.decode(line, type=_Report) if line else _Report(-1)
        except (TimeoutError, asyncio.CancelledError, msgspec.MsgspecError) as error:
            await run_to_completion(_kill(spawned.pid))
            if isinstance(error, asyncio.CancelledError):
                raise
            raise Internal(
                "the monitor did not report whether the container was created"
            ) from error
        if report.data <= 0:
            await run_to_completion(_kill(spawned.pid))
        return report


async def _connect_early(directory: Path, spawned: _Spawned) -> ConmonStream:
    """Connect to an exec's monitor before it runs anything; after a failure, kill the monitor."""
    try:
        async with asyncio.timeout(_CREATE_TIMEOUT_S):
            await _read_line(spawned.attached)
        return await connect(directory)
    except BaseException as error:
        await run_to_completion(_kill(spawned.pid))
        if isinstance(error, TimeoutError):
            raise Internal("the monitor did not start in time") from error
        raise


def _stdio_flags(*, tty: bool, stdin: bool, leave_stdin_open: bool) -> list[str]:
    flags = (("-t", tty), ("-i", stdin), ("--leave-stdin-open", leave_stdin_open))
    return [flag for flag, is_set in flags if is_set]


def _start(
    arguments: list[str], directory: Path, environment: dict[str, str], descriptors: list[int]
) -> int:
    """Start a program in its own session, with these descriptors; return its pid."""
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
    # We wait through a descriptor. `subprocess` must not wait by pid, which may belong to another
    # process by then.
    process.returncode = 0
    return process.pid


async def _read_line(descriptor: int) -> bytes:
    """Return the first line from a pipe, b"" if it was closed without one."""
    os.set_blocking(descriptor, False)
    loop = asyncio.get_running_loop()
    line: asyncio.Future[bytes] = loop.create_future()
    buffer = bytearray()

    def on_readable() -> None:
        try:
            part = os.read(descriptor, 65536)
        except BlockingIOError:
            return
        buffer.extend(part)
        if (not part or b"\n" in part) and not line.done():
            line.set_result(bytes(buffer.partition(b"\n")[0]))

    loop.add_reader(descriptor, on_readable)
    try:
        return await line
    finally:
        loop.remove_reader(descriptor)


async def _kill(pid: int) -> None:
    """Kill and reap a failed monitor, and the runtime that it waits for."""
    try:
        descriptor = os.pidfd_open(pid)
    except OSError:
        return
    try:
        with contextlib.suppress(OSError):
            signal.pidfd_send_signal(descriptor, signal.SIGKILL)
        await pidfd.wait_and_reap(descriptor)
    finally:
        os.close(descriptor)


def _runtime_error(directory: Path, report: _Report) -> str:
    try:
        logged = (directory / _RUNTIME_LOG).read_bytes()
    except OSError:
        logged = b""
    return last_error(logged, report.message)


def _check_create(spec: MonitorSpec, report: _Report) -> None:
    if report.data <= 0:
        reason = _runtime_error(spec.bundle, report)
        raise RuntimeFailed(create_failure(reason, name_of(spec.runtime)), exit_code_of(reason))


def _check_exec(spec: ExecSpec, report: _Report) -> None:
    if report.data <= 0:
        reason = _runtime_error(spec.directory, report)
        raise RuntimeFailed(exec_failure(reason, name_of(spec.runtime)), _exec_exit_code(reason))


def _exec_exit_code(reason: str) -> int:
    code = exit_code_of(reason)
    return 126 if code == 128 else code


def _save_identity(directory: Path, monitor_pid: int, pid: int) -> MonitoredProcess:
    started = pidfd.start_time(monitor_pid) or 0
    identity = _Identity(monitor_pid, started, pid, memory_cgroup(pid))
    (directory / _IDENTITY).write_bytes(msgspec.json.encode(identity))
    return MonitoredProcess(directory, monitor_pid, started, pid)


def _read_identity(directory: Path) -> _Identity | None:
    try:
        return msgspec.json.decode((directory / _IDENTITY).read_bytes(), type=_Identity)
    except (OSError, msgspec.MsgspecError):
        return None


def _was_oom_killed(directory: Path) -> bool:
    # The monitor may miss the event if the exit follows immediately. The cgroup also counts kills,
    # and exists until the runtime deletes it.
    if (directory / "oom").exists():
        return True
    identity = _read_identity(directory)
    return identity is not None and has_oom_kill(identity.memory_cgroup)


def _send_command(directory: Path, message: str) -> None:
    try:
        descriptor = os.open(directory / "ctl", os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        raise Internal(f"cannot reach the monitor: {error.strerror}") from error
    try:
        os.write(descriptor, message.encode())
    finally:
        os.close(descriptor)
