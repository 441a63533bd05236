"""Steps of builds as `runc run` in the foreground: the command writes into our own pipes."""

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

from api.errors import Internal
from engine.adapters.runtime import pidfd
from engine.adapters.runtime.cgroup import MigrationWarmup
from engine.adapters.runtime.runtime_command import (
    find_binary,
    global_arguments,
    name_of,
    state_root,
)
from engine.core.errors import RuntimeFailed
from engine.core.runtime.runtime_errors import exit_code_of, last_error
from engine.settings import LiveSettings, RuntimeBinary
from process.tasks import run_to_completion

log = structlog.get_logger(__name__)

_CHUNK = 64 << 10
_LOOK_S = 0.01
_PATIENCE_S = 5.0
_LOG = "runtime.log"
_PID = "pid"


Output = Callable[[int, bytes], None]
"""Receives a stream number (1 for stdout, 2 for stderr) and the bytes written to it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StepOrder:
    """A command: `bundle` holds its config.json, and gets `files`, which are texts by name."""

    container_id: str
    bundle: Path
    runtime: RuntimeBinary
    files: Mapping[str, str] = field(default_factory=dict)


class ForegroundRunner:
    """Fulfils `StepRunner`, for runc and whatever has its command line (crun)."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._moves = MigrationWarmup()

    async def run(self, order: StepOrder, output: Output) -> int:
        """Return the exit code, once all output was handed over."""
        process = await self._started(order)
        pipes = [_Pipe(each, number, output) for number, each in enumerate(process.pipes, 1)]
        try:
            await pidfd.wait_for_exit(process.descriptor)
            code = pidfd.exit_code(process.descriptor)
            for pipe in pipes:
                await pipe.drained()
        except BaseException:
            await run_to_completion(_end(process, order.bundle))
            raise
        finally:
            for pipe in pipes:
                pipe.close()
            os.close(process.descriptor)
        if code < 0:
            raise Internal(f"{name_of(order.runtime)} was killed by signal {-code}")
        if code != 0:
            _check_started(order)
        return code

    async def _started(self, order: StepOrder) -> _Process:
        """Start the runtime; none is left when the call is cancelled."""
        self._moves.prepare()
        # Not in the loop's thread, which stands still until the runtime's program is loaded.
        starting = asyncio.ensure_future(asyncio.to_thread(self._start, order))
        try:
            return await run_to_completion(starting)
        except asyncio.CancelledError:
            if starting.exception() is None:
                process = starting.result()
                await run_to_completion(_end(process, order.bundle))
                for each in (process.descriptor, *process.pipes):
                    os.close(each)
            raise

    def _start(self, order: StepOrder) -> _Process:
        """Write the command's files and start the runtime.

        Errors:  Internal, RuntimeFailed (no such program).
        """
        _write_files(order)
        exec_root = self._settings.current.exec_root
        state_root(exec_root, order.runtime).mkdir(mode=0o700, parents=True, exist_ok=True)
        arguments = [
            find_binary(order.runtime.path),
            *global_arguments(exec_root, order.runtime, order.bundle / _LOG),
            *("run", "--bundle", str(order.bundle), "--pid-file", str(order.bundle / _PID)),
            order.container_id,
        ]
        (out, out_child), (err, err_child) = os.pipe(), os.pipe()
        ours, theirs = (out, err), (out_child, err_child)
        try:
            process = subprocess.Popen(
                arguments,
                cwd=order.bundle,
                env={"PATH": os.environ.get("PATH", os.defpath)},
                stdin=subprocess.DEVNULL,
                stdout=theirs[0],
                stderr=theirs[1],
                start_new_session=True,
            )
            descriptor = os.pidfd_open(process.pid)
        except OSError as error:
            for each in ours:
                os.close(each)
            raise Internal(f"cannot start {name_of(order.runtime)}: {error.strerror}") from error
        finally:
            for each in theirs:
                os.close(each)
        # We wait for it by the descriptor. The module must not: the pid may be another's by then.
        process.returncode = 0
        return _Process(process.pid, descriptor, ours)


@dataclass(frozen=True, slots=True)
class _Process:
    """The runtime: its number, a descriptor of it, and the pipes that the command writes to."""

    pid: int
    descriptor: int
    pipes: tuple[int, int]


class _Pipe:
    """Hands on what comes out of a pipe as soon as it comes."""

    def __init__(self, descriptor: int, stream: int, output: Output) -> None:
        self._descriptor = descriptor
        self._stream = stream
        self._output = output
        self._loop = asyncio.get_running_loop()
        self._ended: asyncio.Future[None] = self._loop.create_future()
        os.set_blocking(descriptor, False)
        self._loop.add_reader(descriptor, self._read)

    def _read(self) -> None:
        try:
            content = os.read(self._descriptor, _CHUNK)
        except BlockingIOError:
            return
        if content:
            self._output(self._stream, content)
        else:
            self._loop.remove_reader(self._descriptor)
            pidfd.resolve_future(self._ended)

    async def drained(self) -> None:
        """Return when all writers are gone and all was handed on."""
        await self._ended

    def close(self) -> None:
        """Read no more."""
        self._loop.remove_reader(self._descriptor)
        os.close(self._descriptor)


def _write_files(order: StepOrder) -> None:
    try:
        for name, text in order.files.items():
            (order.bundle / name).write_text(text)
            (order.bundle / name).chmod(0o644)
    except OSError as error:
        raise Internal(f"cannot write into {order.bundle}: {error.strerror}") from error


async def _end(process: _Process, bundle: Path) -> None:
    """Kill the container, and let the runtime clean up behind it.

    Its first process is killed, and with that all of its pid namespace. While the runtime is still
    at work on the start there is none yet, so this looks until the runtime has ended.
    """
    loop = asyncio.get_running_loop()
    until = loop.time() + _PATIENCE_S
    while not pidfd.has_exited(process.descriptor):
        if loop.time() > until:
            log.warning("build.runtime_killed", bundle=str(bundle))
            with contextlib.suppress(ProcessLookupError):
                signal.pidfd_send_signal(process.descriptor, signal.SIGKILL)
        _kill_first(bundle, process.pid)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_LOOK_S):
                await pidfd.wait_for_exit(process.descriptor)
    pidfd.reap(process.descriptor)


def _kill_first(bundle: Path, runtime_pid: int) -> None:
    """Kill a container's first process, a child of the runtime; fine if there is none."""
    try:
        pid = int((bundle / _PID).read_text())
        first = os.pidfd_open(pid)
    except (OSError, ValueError):
        return
    try:
        if pidfd.parent(pid) == runtime_pid:
            signal.pidfd_send_signal(first, signal.SIGKILL)
    except ProcessLookupError:
        return
    finally:
        os.close(first)


def _check_started(order: StepOrder) -> None:
    """Tell a failure of the runtime from one of the command. Errors: RuntimeFailed."""
    try:
        logged = (order.bundle / _LOG).read_bytes()
    except OSError:
        return
    words = last_error(logged, "")
    if b'"level":"error"' in logged:
        raise RuntimeFailed(words, exit_code_of(words))
