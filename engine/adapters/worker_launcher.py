"""Start worker processes (see `worker_main.py`), and read their errors.

Workers run CPU-bound work, and work that needs chroot(2), outside the daemon. `-I -S` skips
site-packages and environment variables, so a worker starts in milliseconds.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import os
import signal
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from subprocess import PIPE, Popen
from threading import Lock
from typing import Any, TypeVar

from engine.adapters import worker_main
from skep.process.tasks import run_to_completion

T = TypeVar("T")

_NICE = 3
_STDERR_TAIL_CHARACTERS = 500


def worker_command(name: str, *arguments: str) -> list[str]:
    """Return the command line that starts the worker `name` (see `worker_main.WORKERS`)."""
    return [sys.executable, "-I", "-S", worker_main.__file__, name, *arguments]


def parse_worker_error(stderr: bytes) -> str:
    """Return a failed worker's error as `KIND TEXT`; after a crash, KIND is `io`."""
    _, prefix, error = stderr.partition(worker_main.ERROR_PREFIX)
    if prefix:
        return os.fsdecode(error)
    tail = stderr.decode(errors="replace").strip()[-_STDERR_TAIL_CHARACTERS:]
    return f"io {tail or 'the process ended without an error message'}"


def find_package_path(*packages: str) -> str:
    """Return the search path that a worker needs to import these packages, if installed."""
    specs = [importlib.util.find_spec(package) for package in packages]
    directories = [Path(spec.origin).parent.parent for spec in specs if spec and spec.origin]
    return os.pathsep.join(map(str, dict.fromkeys(directories)))


class RunnerKilled(Exception):
    """The runner was killed before it could start the process."""


class ProcessRunner:
    """Runs low-priority processes one at a time. `kill` may be called from the event loop.

    Processes are spawned from a thread because asyncio would fork on the event loop, which blocks
    all clients for 10 ms.
    """

    def __init__(self) -> None:
        self._lock = Lock()
        self._is_killed = False
        self._process: Popen[bytes] | None = None
        self._has_own_group = False

    @contextlib.contextmanager
    def spawn(self, command: Sequence[str], **options: Any) -> Iterator[Popen[bytes]]:
        """Start a process with `Popen`'s options, and wait for its exit after the block.

        Errors:  OSError, RunnerKilled.
        """
        with self._lock:
            if self._is_killed:
                raise RunnerKilled
            process = self._process = Popen(command, stdout=PIPE, stderr=PIPE, **options)
            self._has_own_group = options.get("process_group") == 0
        with process:
            # Lower its priority in favor of API requests. This fails if it has already exited.
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, process.pid, _NICE)
            yield process

    def run(
        self,
        command: Sequence[str],
        stdin: bytes = b"",
        *,
        descriptors: Sequence[int] = (),
        environment: Mapping[str, str] | None = None,
    ) -> tuple[int, bytes, bytes]:
        """Run a command in its own process group; return its exit code, stdout and stderr.

        Errors:  OSError, RunnerKilled.
        """
        with self.spawn(
            command, stdin=PIPE, pass_fds=descriptors, env=environment, umask=0o022, process_group=0
        ) as process:
            stdout, stderr = process.communicate(stdin)
        return process.returncode, stdout, stderr

    def kill(self) -> None:
        """Kill the running child, and its process group if it leads one; refuse further spawns."""
        with self._lock:
            self._is_killed = True
            if self._process is None or self._process.returncode is not None:
                return
            if self._has_own_group:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self._process.pid, signal.SIGKILL)
            else:
                self._process.kill()


async def run_with_processes(executor: Executor, work: Callable[[ProcessRunner], T]) -> T:
    """Run `work` in the executor; on cancellation, kill its child process and wait for `work`."""
    runner = ProcessRunner()
    future = asyncio.get_running_loop().run_in_executor(executor, work, runner)
    try:
        return await asyncio.shield(future)
    except BaseException:
        runner.kill()
        await run_to_completion(asyncio.wait([future]))
        if not future.cancelled():
            future.exception()  # otherwise asyncio logs "exception was never retrieved"
        raise
