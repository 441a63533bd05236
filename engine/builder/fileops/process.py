"""Run jobs and programs in processes of their own, which end when nobody waits for them."""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import marshal
import os
import signal
import sys
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from subprocess import PIPE, Popen
from threading import Lock
from typing import Any, TypeVar

from engine.adapters.build import start
from engine.builder.fileops.errors import translated
from process.tasks import run_to_completion

Result = TypeVar("Result")

_NICE = 3


class Killed(Exception):
    """Nobody waits for the process any more."""


class Processes:
    """Runs processes one after the other: `run` in a thread, `kill` from the loop."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._is_killed = False
        self._process: Popen[bytes] | None = None

    def run(
        self,
        command: Sequence[str],
        given: bytes = b"",
        *,
        descriptors: Sequence[int] = (),
        environment: Mapping[str, str] | None = None,
    ) -> tuple[int, bytes, bytes]:
        """Return exit code, output and complaints of a command. Errors: OSError, Killed."""
        with self._lock:
            if self._is_killed:
                raise Killed
            process = self._process = Popen(
                command, stdin=PIPE, stdout=PIPE, stderr=PIPE, pass_fds=descriptors,
                env=environment, umask=0o022, process_group=0,
            )  # fmt: skip
        with process:
            # Clients who wait for an answer go first; it may have ended already.
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PROCESS, process.pid, _NICE)
            output, complaints = process.communicate(given)
        return process.returncode, output, complaints

    def job(self, name: str, arguments: tuple[Any, ...], descriptors: list[int]) -> str:
        """Do a job of `jobs.py` with inherited descriptors. Errors: SkepError."""
        command = [sys.executable, "-I", "-S", start.__file__, _packages()]
        given = marshal.dumps((name, arguments))
        code, output, complaints = self.run(command, given, descriptors=descriptors)
        text = os.fsdecode(output)
        if code == 0:
            return text
        raise translated(text or f"io {complaints.decode(errors='replace').strip()[-500:]}")

    def kill(self) -> None:
        """End the process and what it started, and let no other begin."""
        with self._lock:
            self._is_killed = True
            if self._process is not None and self._process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(self._process.pid, signal.SIGKILL)


async def in_thread(lane: Executor, work: Callable[[Processes], Result]) -> Result:
    """Do work in a thread of a lane; the processes that it runs end when this is cancelled."""
    processes = Processes()
    done = asyncio.get_running_loop().run_in_executor(lane, work, processes)
    try:
        return await asyncio.shield(done)
    except BaseException:
        processes.kill()
        await run_to_completion(asyncio.wait([done]))
        raise


def _packages() -> str:
    """Return where the packages are that a job may need."""
    found = [importlib.util.find_spec(name) for name in ("re2", "zstandard")]
    places = [Path(each.origin).parent.parent for each in found if each and each.origin]
    return os.pathsep.join(map(str, dict.fromkeys(places)))
