"""Run conmon, the monitor that handles a process's stdio, log and exit status for the daemon.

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
import sys
import termios
import time
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path

import msgspec
import structlog

from engine.runtime.adapters import pidfd
from engine.runtime.adapters.cgroup import MigrationWarmup, move_to_cgroup
from engine.runtime.adapters.conmon_process import (
    CREATE_TIMEOUT_S,
    RUNTIME_LOG,
    SpawnedMonitor,
    SyncMessage,
    attach_before_exec,
    check_create,
    check_exec,
    kill_monitor,
    read_identity,
    read_line,
    save_identity,
    send_command,
    start_detached,
    was_oom_killed,
)
from engine.runtime.adapters.conmon_stream import ConmonStream, connect
from engine.runtime.adapters.late_output import PostExitOutput, open_output_pipes
from engine.runtime.adapters.oom_watch import OomWatcher
from engine.runtime.adapters.runtime_command import build_global_arguments, find_binary, state_root
from engine.runtime.ports.runtime import (
    CreateContainer,
    ExecSpec,
    MonitoredProcess,
    MonitorExit,
    MonitorSpec,
)
from engine.settings import LiveSettings, RuntimeBinary
from skep.api.errors import Internal
from skep.process.tasks import finish_in_thread, run_to_completion

log = structlog.get_logger(__name__)

_MAX_TMPDIR_LENGTH = 80  # conmon's console socket is in TMPDIR, and must fit in sun_path
_MAX_TTY_DIMENSION = 1000
# Message types on conmon's control fifo.
_CTL_RESIZE, _CTL_REOPEN_LOG = 1, 2


class Conmon:
    """Implements `Monitor`."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._warmup = MigrationWarmup()
        self._oom_watcher = OomWatcher()
        self._wait_tasks: dict[tuple[int, int], asyncio.Task[MonitorExit]] = {}

    @contextlib.asynccontextmanager
    async def spawn(self, spec: MonitorSpec) -> AsyncIterator[CreateContainer]:
        """Start a container's monitor; see `Monitor.spawn`.

        conmon waits until the yielded function is called. If the daemon dies before that, conmon
        stops waiting, and exits when the runtime finds no config.json.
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
            # Repeat the cgroup migration warm-up from `_spawn`, whose effect may have worn off.
            self._warmup.prepare()
            spawned.resume()
            sync_message = await self._read_sync_message(spawned)
            check_create(spec, sync_message)
            return save_identity(spec.bundle, spawned.pid, sync_message.data)

        with contextlib.closing(spawned):
            try:
                yield create
            finally:
                if is_waiting:
                    await run_to_completion(kill_monitor(spawned.pid))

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
            stream = await attach_before_exec(spec.directory, spawned)
            try:
                if not spec.tty:
                    pipes = open_output_pipes(spawned.pid, spawned.pipes, stdin=spec.stdin)
                    stream.set_post_exit_output(PostExitOutput(pipes))
                spawned.resume()
                sync_message = await self._read_sync_message(spawned)
                check_exec(spec, sync_message)
            except BaseException:
                stream.close()
                raise
        stream.watch_process(sync_message.data)
        try:
            return save_identity(spec.directory, spawned.pid, sync_message.data), stream
        except OSError:
            # The process runs, so the caller must wait for it, although the exec root is full.
            started = pidfd.start_time(spawned.pid) or 0
            return MonitoredProcess(spec.directory, spawned.pid, started, sync_message.data), stream

    async def attach(self, directory: Path) -> ConmonStream:
        """Connect to a created or running process. Errors: Internal if its monitor is gone."""
        identity = read_identity(directory)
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
            send_command(directory, f"{_CTL_RESIZE} {rows} {columns}\n")

    def reopen_log(self, directory: Path) -> None:
        """Make the monitor reopen its log file."""
        send_command(directory, f"{_CTL_REOPEN_LOG} 0 0\n")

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
        identity = read_identity(directory)
        if identity is None or pidfd.start_time(identity.monitor_pid) != identity.monitor_start:
            return None
        return MonitoredProcess(
            directory, identity.monitor_pid, identity.monitor_start, identity.pid
        )

    async def wait(self, monitored: MonitoredProcess) -> MonitorExit:
        """Wait until the process has exited and all of its output has been logged.

        Several callers may wait concurrently.
        """
        key = (monitored.monitor_pid, monitored.monitor_start)
        task = self._wait_tasks.get(key)
        if task is None:
            task = asyncio.create_task(self._wait(monitored), name=f"monitor:{key[0]}")
            self._wait_tasks[key] = task
            task.add_done_callback(lambda _: self._wait_tasks.pop(key, None))
        return await asyncio.shield(task)

    @contextlib.contextmanager
    def watch_oom(self, monitored: MonitoredProcess, on_oom: Callable[[], None]) -> Iterator[bool]:
        """Watch a container's memory cgroup; see `Monitor.watch_oom`."""
        identity = read_identity(monitored.directory)
        if identity is None or not identity.memory_cgroup:
            yield False
            return
        with self._oom_watcher.watch(identity.memory_cgroup, on_oom):
            yield was_oom_killed(monitored.directory)

    def last_exit(self, directory: Path) -> MonitorExit | None:
        """Read the exit status from the monitor's exit file; None if there is none."""
        try:
            with (directory / "exit").open("rb") as file:
                code = int(file.read(16))
                finished_ns = os.fstat(file.fileno()).st_mtime_ns
        except (OSError, ValueError):
            return None
        return MonitorExit(code, was_oom_killed(directory), finished_ns)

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
        return MonitorExit(None, was_oom_killed(monitored.directory), time.time_ns())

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
        for argument in build_global_arguments(root, runtime, directory / RUNTIME_LOG):
            arguments += ["--runtime-arg", argument]
        return arguments

    def _spawn(self, arguments: list[str], directory: Path, *, is_exec: bool) -> SpawnedMonitor:
        """Start a monitor in `directory`, where it creates the file `oom` after an OOM kill."""
        self._warmup.prepare()
        sync_pipe, sync_pipe_child = os.pipe()
        start_pipe_child, start_pipe = os.pipe()
        spawned = SpawnedMonitor(0, sync_pipe, start_pipe)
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
            spawned.pid = start_detached(arguments, directory, environment, child_fds)
        except OSError as error:
            spawned.close()
            raise Internal(f"cannot start the monitor: {error.strerror}") from error
        finally:
            for descriptor in child_fds:
                os.close(descriptor)
        return spawned

    async def _read_sync_message(self, spawned: SpawnedMonitor) -> SyncMessage:
        """Read the first message on the sync pipe; after a failure, kill and reap the monitor."""
        try:
            await self._move_to_monitor_cgroup(spawned.pid)
            async with asyncio.timeout(CREATE_TIMEOUT_S):
                line = await read_line(spawned.sync_pipe)
            sync_message = msgspec.json.decode(line, type=SyncMessage) if line else SyncMessage(-1)
        except (TimeoutError, asyncio.CancelledError, msgspec.MsgspecError) as error:
            await run_to_completion(kill_monitor(spawned.pid))
            if isinstance(error, asyncio.CancelledError):
                raise
            raise Internal(
                "the monitor did not report whether the container was created"
            ) from error
        if sync_message.data <= 0:
            await run_to_completion(kill_monitor(spawned.pid))
        return sync_message

    async def _move_to_monitor_cgroup(self, pid: int) -> None:
        if cgroup := self._settings.current.monitor_cgroup:
            try:
                await finish_in_thread(move_to_cgroup, cgroup, pid)
            except OSError as error:
                log.warning("monitor.not_moved", cgroup=cgroup, reason=str(error))


def _stdio_flags(*, tty: bool, stdin: bool, leave_stdin_open: bool) -> list[str]:
    flags = (("-t", tty), ("-i", stdin), ("--leave-stdin-open", leave_stdin_open))
    return [flag for flag, is_set in flags if is_set]
