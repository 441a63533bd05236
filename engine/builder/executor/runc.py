"""Run build steps with `runc run` in the foreground, without a monitor process.

The command writes directly to the daemon's pipes, and does not outlive the daemon.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import structlog
from msgspec import Struct

from engine.runtime.adapters import pidfd
from engine.runtime.adapters.cgroup import MigrationWarmup
from engine.runtime.adapters.runtime_command import (
    build_global_arguments,
    find_binary,
    get_runtime_name,
    state_root,
)
from engine.runtime.core.runtime_errors import RuntimeFailed, exit_code_for_error, parse_last_error
from engine.settings import LiveSettings, RuntimeBinary
from skep.api.errors import Internal
from skep.process import linux
from skep.process.tasks import resolve_future, run_to_completion

log = structlog.get_logger(__name__)

_CHUNK_BYTES = 64 << 10
_POLL_INTERVAL_S = 0.01
_KILL_TIMEOUT_S = 5.0
_LOG_FILE = "runtime.log"
_PID_FILE = "pid"


OutputHandler = Callable[[int, bytes], None]
"""Receives a stream number (1 for stdout, 2 for stderr) and the bytes written to it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunRequest:
    """A container to run.

    `bundle` is its OCI bundle directory. `files` maps file names to the content to write there.
    """

    container_id: str
    bundle: Path
    runtime: RuntimeBinary
    files: Mapping[str, str] = field(default_factory=dict)


class ForegroundRunner:
    """Runs containers with runc, or a runtime with the same command line, such as crun."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._migration_warmup = MigrationWarmup()

    async def run(self, request: RunRequest, output: OutputHandler) -> int:
        """Run a container, and return its exit code once all of its output has been forwarded.

        If cancelled, this kills the container and waits for it to exit.

        Errors:  RuntimeFailed if the command could not start.
        """
        process = await self._start_in_thread(request)
        pipes = [_PipeReader(fd, number, output) for number, fd in enumerate(process.pipes, 1)]
        try:
            await pidfd.wait_for_exit(process.pidfd)
            exit_code = pidfd.exit_code(process.pidfd)
            for pipe in pipes:
                await pipe.drain()
        except BaseException:
            await run_to_completion(_kill_container(process, request.bundle))
            raise
        finally:
            for pipe in pipes:
                pipe.close()
            os.close(process.pidfd)
        if exit_code < 0:
            raise Internal(f"{get_runtime_name(request.runtime)} was killed by signal {-exit_code}")
        if exit_code != 0:
            _raise_if_runtime_failed(request)
        return exit_code

    async def _start_in_thread(self, request: RunRequest) -> _Process:
        """Start the runtime. On cancellation, no process is left behind."""
        self._migration_warmup.prepare()
        # Start it in a thread: Popen blocks until the runtime's binary is loaded.
        start_task = asyncio.ensure_future(asyncio.to_thread(self._start, request))
        try:
            return await run_to_completion(start_task)
        except asyncio.CancelledError:
            if start_task.exception() is None:
                process = start_task.result()
                await run_to_completion(_kill_container(process, request.bundle))
                for fd in (process.pidfd, *process.pipes):
                    os.close(fd)
            raise

    def _start(self, request: RunRequest) -> _Process:
        """Write the command's files and start the runtime.

        Errors:  Internal, RuntimeFailed (no such binary).
        """
        _write_files(request)
        exec_root = self._settings.current.exec_root
        root = state_root(exec_root, request.runtime, request.container_id)
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        arguments = [
            find_binary(request.runtime.path),
            *build_global_arguments(root, request.runtime, request.bundle / _LOG_FILE),
            *("run", "--bundle", str(request.bundle)),
            *("--pid-file", str(request.bundle / _PID_FILE)),
            request.container_id,
        ]
        (out, out_child), (err, err_child) = os.pipe(), os.pipe()
        read_ends, write_ends = (out, err), (out_child, err_child)
        try:
            process = subprocess.Popen(
                arguments,
                cwd=request.bundle,
                env={"PATH": os.environ.get("PATH", os.defpath)},
                stdin=subprocess.DEVNULL,
                stdout=write_ends[0],
                stderr=write_ends[1],
                start_new_session=True,
            )
            process_fd = linux.pidfd_open(process.pid)
        except OSError as error:
            for fd in read_ends:
                os.close(fd)
            raise Internal(
                f"cannot start {get_runtime_name(request.runtime)}: {error.strerror}"
            ) from error
        finally:
            for fd in write_ends:
                os.close(fd)
        # We wait on the pidfd. Keep `subprocess` from waiting too: the PID may be reused by then.
        process.returncode = 0
        return _Process(process.pid, process_fd, read_ends)


class _Process(Struct, frozen=True):
    """The runtime's process: its PID, its pidfd, and its stdout and stderr pipes."""

    pid: int
    pidfd: int
    pipes: tuple[int, int]


class _PipeReader:
    """Forwards the output of a pipe as it arrives."""

    def __init__(self, fd: int, stream: int, output: OutputHandler) -> None:
        self._fd = fd
        self._stream = stream
        self._output = output
        self._loop = asyncio.get_running_loop()
        self._eof: asyncio.Future[None] = self._loop.create_future()
        os.set_blocking(fd, False)
        self._loop.add_reader(fd, self._read)

    def _read(self) -> None:
        try:
            content = os.read(self._fd, _CHUNK_BYTES)
        except BlockingIOError:
            return
        if content:
            self._output(self._stream, content)
        else:
            self._loop.remove_reader(self._fd)
            resolve_future(self._eof)

    async def drain(self) -> None:
        """Wait until all writers have closed the pipe and all output has been forwarded."""
        await self._eof

    def close(self) -> None:
        """Stop reading, and close the pipe."""
        self._loop.remove_reader(self._fd)
        os.close(self._fd)


def _write_files(request: RunRequest) -> None:
    try:
        for name, text in request.files.items():
            (request.bundle / name).write_text(text)
            (request.bundle / name).chmod(0o644)
    except OSError as error:
        raise Internal(f"cannot write to {request.bundle}: {error.strerror}") from error


async def _kill_container(process: _Process, bundle: Path) -> None:
    """Kill the container, and let the runtime clean up.

    Killing the init process kills its whole PID namespace. That process does not exist yet while
    the runtime is starting, so this retries until the runtime has exited.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + _KILL_TIMEOUT_S
    while not pidfd.has_exited(process.pidfd):
        if loop.time() > deadline:
            log.warning("build.runtime_killed", bundle=str(bundle))
            with contextlib.suppress(ProcessLookupError):
                linux.pidfd_send_signal(process.pidfd, signal.SIGKILL)
        _kill_init(bundle, process.pid)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_POLL_INTERVAL_S):
                await pidfd.wait_for_exit(process.pidfd)
    pidfd.reap(process.pidfd)


def _kill_init(bundle: Path, runtime_pid: int) -> None:
    """Kill the container's init process, a child of the runtime, if it exists."""
    try:
        pid = int((bundle / _PID_FILE).read_text())
        init_fd = linux.pidfd_open(pid)
    except (OSError, ValueError):
        return
    try:
        if pidfd.parent(pid) == runtime_pid:
            linux.pidfd_send_signal(init_fd, signal.SIGKILL)
    except ProcessLookupError:
        return
    finally:
        os.close(init_fd)


def _raise_if_runtime_failed(request: RunRequest) -> None:
    """Raise RuntimeFailed if the runtime failed, rather than the command."""
    try:
        runtime_log = (request.bundle / _LOG_FILE).read_bytes()
    except OSError:
        return
    message = parse_last_error(runtime_log, "")
    if b'"level":"error"' in runtime_log:
        raise RuntimeFailed(message, exit_code_for_error(message))
