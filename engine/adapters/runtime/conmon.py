"""Run conmon, the monitor that holds a process's stdio, log and exit status without the daemon.

Each container and each exec has its own conmon. It takes its options as arguments, and reports the
pid or an error as the first line on a sync pipe. Its directory contains the fifo `ctl` (resize the
terminal, reopen the log), the socket `attach`, and the files `exit` and `oom`. With `--sync`,
conmon remains the daemon's child, which saves a second fork. It runs in its own session, so it
still outlives the daemon.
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
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import msgspec
import structlog

from api.errors import Internal
from engine.adapters.runtime import pidfd
from engine.adapters.runtime.cgroup import MigrationWarmup, has_oom_kill, memory_cgroup
from engine.adapters.runtime.conmon_stream import ConmonStream, connect
from engine.adapters.runtime.late_output import PostExitOutput, open_output_pipes
from engine.adapters.runtime.monitor_cgroup import move_to_cgroup
from engine.adapters.runtime.runtime_command import (
    build_global_arguments,
    find_binary,
    get_runtime_name,
    state_root,
)
from engine.core.errors import RuntimeFailed
from engine.core.runtime.runtime_errors import (
    exit_code_for_error,
    format_create_error,
    format_exec_error,
    parse_last_error,
)
from engine.ports.runtime import (
    CreateContainer,
    ExecSpec,
    MonitoredProcess,
    MonitorExit,
    MonitorSpec,
)
from engine.settings import LiveSettings, RuntimeBinary
from process.tasks import finish_in_thread, run_to_completion

log = structlog.get_logger(__name__)

_CREATE_TIMEOUT_S = 120.0
_IDENTITY_FILE = "monitor.json"
_RUNTIME_LOG = "runtime.log"
_MAX_TMPDIR_LENGTH = 80  # conmon creates its console socket there, and socket paths are short
_MAX_TTY_DIMENSION = 1000
# Message types on conmon's control fifo.
_CTL_RESIZE, _CTL_REOPEN_LOG = 1, 2


class _SyncMessage(msgspec.Struct):
    """A message on conmon's sync pipe: `data` is the pid, or negative on failure."""

    data: int
    message: str = ""


class _MonitorIdentity(msgspec.Struct):
    """The content of monitor.json, with which a restarted daemon finds the monitor again."""

    monitor_pid: int
    monitor_start: int
    pid: int
    memory_cgroup: str = ""


@dataclass(slots=True)
class _SpawnedMonitor:
    pid: int
    sync_pipe: int  # read end; conmon reports the pid or an error
    start_pipe: int  # write end; conmon waits for a byte at its start, and again before an exec
    attach_pipe: int = -1  # read end; an exec's conmon reports that the attach socket is ready

    @property
    def pipes(self) -> list[int]:
        return [pipe for pipe in (self.sync_pipe, self.start_pipe, self.attach_pipe) if pipe >= 0]

    def resume(self) -> None:
        with contextlib.suppress(BrokenPipeError):  # the sync pipe reports conmon's exit
            os.write(self.start_pipe, b"\0")

    def close(self) -> None:
        for pipe in self.pipes:
            os.close(pipe)


class Conmon:
    """Implements `Monitor`."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._warmup = MigrationWarmup()
        self._wait_tasks: dict[tuple[int, int], asyncio.Task[MonitorExit]] = {}

    @contextlib.asynccontextmanager
    async def spawn(self, spec: MonitorSpec) -> AsyncIterator[CreateContainer]:
        """Start a container's monitor; see `Monitor.spawn`.

        If the daemon dies meanwhile, conmon goes on, and exits when the runtime finds no config.
        """
        log_target = f"k8s-file:{spec.log_path}" if spec.log_path else "none"
        arguments = [
            *self._build_arguments(spec.runtime, spec.container_id, spec.bundle),
            *("-n", spec.container_id, "-l", log_target),
            *_stdio_flags(tty=spec.tty, stdin=spec.stdin, leave_stdin_open=spec.leave_stdin_open),
        ]
        spawned = self._spawn(arguments, spec.bundle, is_exec=False)
        is_waiting = True

        async def create() -> MonitoredProcess:
            nonlocal is_waiting
            is_waiting = False
            self._warmup.prepare()  # again, if the preparation took long
            spawned.resume()
            sync_message = await self._read_sync_message(spawned)
            _check_create(spec, sync_message)
            return _save_identity(spec.bundle, spawned.pid, sync_message.data)

        with contextlib.closing(spawned):
            try:
                yield create
            finally:
                if is_waiting:
                    await run_to_completion(_kill_monitor(spawned.pid))

    async def exec(self, spec: ExecSpec) -> tuple[MonitoredProcess, ConmonStream]:
        """Run a process in a container; see `Monitor.exec`."""
        arguments = [
            *self._build_arguments(spec.runtime, spec.container_id, spec.directory),
            *("-l", "none", "-e", "--exec-attach"),
            *("--exec-process-spec", str(spec.directory / "process.json")),
            *_stdio_flags(tty=spec.tty, stdin=spec.stdin, leave_stdin_open=False),
        ]
        spawned = self._spawn(arguments, spec.directory, is_exec=True)
        with contextlib.closing(spawned):
            spawned.resume()
            stream = await _attach_before_exec(spec.directory, spawned)
            try:
                if not spec.tty:
                    pipes = open_output_pipes(spawned.pid, spawned.pipes, stdin=spec.stdin)
                    stream.set_post_exit_output(PostExitOutput(pipes))
                spawned.resume()
                sync_message = await self._read_sync_message(spawned)
                _check_exec(spec, sync_message)
            except BaseException:
                stream.close()
                raise
        stream.watch_process(sync_message.data)
        return _save_identity(spec.directory, spawned.pid, sync_message.data), stream

    async def attach(self, directory: Path) -> ConmonStream:
        """Connect to a created or running process. Errors: Internal if its monitor is gone."""
        identity = _read_identity(directory)
        stream = await connect(directory)
        if identity is not None:
            stream.watch_process(identity.pid)
        return stream

    def resize(self, directory: Path, height: int, width: int) -> None:
        """Set the terminal's size in characters.

        Newer conmon versions reject dimensions above 1000, while older versions accept any. So send
        the clamped size first, and then the exact size.
        """
        clamped = min(height, _MAX_TTY_DIMENSION), min(width, _MAX_TTY_DIMENSION)
        for rows, columns in dict.fromkeys([clamped, (height, width)]):
            _send_command(directory, f"{_CTL_RESIZE} {rows} {columns}\n")

    def reopen_log(self, directory: Path) -> None:
        """Make the monitor reopen its log file."""
        _send_command(directory, f"{_CTL_REOPEN_LOG} 0 0\n")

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
        task = self._wait_tasks.get(key)
        if task is None:
            task = asyncio.create_task(self._wait(monitored), name=f"monitor:{key[0]}")
            self._wait_tasks[key] = task
            task.add_done_callback(lambda _: self._wait_tasks.pop(key, None))
        return await asyncio.shield(task)

    def last_exit(self, directory: Path) -> MonitorExit | None:
        """Read the exit status from the monitor's exit file; None if there is none."""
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

    def _build_arguments(
        self, runtime: RuntimeBinary, container_id: str, directory: Path
    ) -> list[str]:
        root = state_root(self._settings.current.exec_root, runtime, container_id)
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        arguments = [
            find_binary(self._settings.current.monitor_path),
            *("--api-version", "1", "--sync", "--no-sync-log", "--full-attach"),
            *("-c", container_id, "-u", container_id, "-r", find_binary(runtime.path)),
            *("-b", str(directory), "-p", str(directory / "pid")),
            *("--exit-dir", str(directory), "--persist-dir", str(directory)),
            *("--log-level", "error"),
        ]
        for argument in build_global_arguments(root, runtime, directory / _RUNTIME_LOG):
            arguments += ["--runtime-arg", argument]
        return arguments

    def _spawn(self, arguments: list[str], directory: Path, *, is_exec: bool) -> _SpawnedMonitor:
        """Start a monitor in `directory`, where it creates the file `oom` after an OOM kill."""
        self._warmup.prepare()
        sync_pipe, sync_pipe_child = os.pipe()
        start_pipe_child, start_pipe = os.pipe()
        spawned = _SpawnedMonitor(0, sync_pipe, start_pipe)
        environment = {"PATH": os.environ.get("PATH", os.defpath)}
        environment["_OCI_SYNCPIPE"] = str(sync_pipe_child)
        environment["_OCI_STARTPIPE"] = str(start_pipe_child)
        exec_root = str(self._settings.current.exec_root)
        if len(exec_root) < _MAX_TMPDIR_LENGTH:
            environment["TMPDIR"] = exec_root
        child_fds = [sync_pipe_child, start_pipe_child]
        if is_exec:
            spawned.attach_pipe, attach_pipe_child = os.pipe()
            environment["_OCI_ATTACHPIPE"] = str(attach_pipe_child)
            child_fds.append(attach_pipe_child)
        try:
            spawned.pid = _start_detached(arguments, directory, environment, child_fds)
        except OSError as error:
            spawned.close()
            raise Internal(f"cannot start the monitor: {error.strerror}") from error
        finally:
            for descriptor in child_fds:
                os.close(descriptor)
        return spawned

    async def _read_sync_message(self, spawned: _SpawnedMonitor) -> _SyncMessage:
        """Read the first message on the sync pipe; after a failure, kill and reap the monitor."""
        try:
            await self._move_to_monitor_cgroup(spawned.pid)
            async with asyncio.timeout(_CREATE_TIMEOUT_S):
                line = await _read_line(spawned.sync_pipe)
            sync_message = (
                msgspec.json.decode(line, type=_SyncMessage) if line else _SyncMessage(-1)
            )
        except (TimeoutError, asyncio.CancelledError, msgspec.MsgspecError) as error:
            await run_to_completion(_kill_monitor(spawned.pid))
            if isinstance(error, asyncio.CancelledError):
                raise
            raise Internal(
                "the monitor did not report whether the container was created"
            ) from error
        if sync_message.data <= 0:
            await run_to_completion(_kill_monitor(spawned.pid))
        return sync_message

    async def _move_to_monitor_cgroup(self, pid: int) -> None:
        if cgroup := self._settings.current.monitor_cgroup:
            try:
                await finish_in_thread(move_to_cgroup, cgroup, pid)
            except OSError as error:
                log.warning("monitor.not_moved", cgroup=cgroup, reason=str(error))


async def _attach_before_exec(directory: Path, spawned: _SpawnedMonitor) -> ConmonStream:
    """Connect to an exec's monitor before it runs anything; after a failure, kill the monitor."""
    try:
        async with asyncio.timeout(_CREATE_TIMEOUT_S):
            await _read_line(spawned.attach_pipe)
        return await connect(directory)
    except BaseException as error:
        await run_to_completion(_kill_monitor(spawned.pid))
        if isinstance(error, TimeoutError):
            raise Internal("the monitor did not start in time") from error
        raise


def _stdio_flags(*, tty: bool, stdin: bool, leave_stdin_open: bool) -> list[str]:
    flags = (("-t", tty), ("-i", stdin), ("--leave-stdin-open", leave_stdin_open))
    return [flag for flag, is_set in flags if is_set]


def _start_detached(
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
    # The daemon waits on a pidfd. `subprocess` must not wait by pid, which may belong to another
    # process by then.
    process.returncode = 0
    return process.pid


async def _read_line(descriptor: int) -> bytes:
    """Return the first line from a pipe, b"" if it was closed without one."""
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


async def _kill_monitor(pid: int) -> None:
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


def _read_runtime_error(directory: Path, sync_message: _SyncMessage) -> str:
    try:
        runtime_log = (directory / _RUNTIME_LOG).read_bytes()
    except OSError:
        runtime_log = b""
    return parse_last_error(runtime_log, sync_message.message)


def _check_create(spec: MonitorSpec, sync_message: _SyncMessage) -> None:
    if sync_message.data <= 0:
        reason = _read_runtime_error(spec.bundle, sync_message)
        raise RuntimeFailed(
            format_create_error(reason, get_runtime_name(spec.runtime)), exit_code_for_error(reason)
        )


def _check_exec(spec: ExecSpec, sync_message: _SyncMessage) -> None:
    if sync_message.data <= 0:
        reason = _read_runtime_error(spec.directory, sync_message)
        raise RuntimeFailed(
            format_exec_error(reason, get_runtime_name(spec.runtime)), _exec_exit_code(reason)
        )


def _exec_exit_code(reason: str) -> int:
    """Return 127 if the command was not found, and 126 for any other failure."""
    code = exit_code_for_error(reason)
    return 126 if code == 128 else code


def _save_identity(directory: Path, monitor_pid: int, pid: int) -> MonitoredProcess:
    start_time = pidfd.start_time(monitor_pid) or 0
    identity = _MonitorIdentity(monitor_pid, start_time, pid, memory_cgroup(pid))
    (directory / _IDENTITY_FILE).write_bytes(msgspec.json.encode(identity))
    return MonitoredProcess(directory, monitor_pid, start_time, pid)


def _read_identity(directory: Path) -> _MonitorIdentity | None:
    try:
        return msgspec.json.decode((directory / _IDENTITY_FILE).read_bytes(), type=_MonitorIdentity)
    except (OSError, msgspec.MsgspecError):
        return None


def _was_oom_killed(directory: Path) -> bool:
    # The monitor may miss the OOM event if the exit follows immediately, so also check the cgroup's
    # oom_kill counter. The cgroup exists until the runtime deletes it.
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
