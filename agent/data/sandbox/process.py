"""Start a program in a sandbox, and end it with its step."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from agent.data.sandbox import launcher
from agent.own_program import build_command
from engine.core.id_maps import IdMaps
from skep.api.errors import Unsupported
from skep.process.commands import start_child
from skep.process.tasks import run_to_completion

VOLUME_PATH: Final = launcher.VOLUME_PATH
"""The usual path of the volume in a sandbox."""

_SYSTEM_PATH: Final = "/usr/local/bin:/usr/bin:/bin"
_READ_BYTES: Final = 1 << 20
_KILL_TIMEOUT_S: Final = 30.0


class ProgramMissing(Unsupported):
    """A program is not installed on this node."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} is not installed on this node: `skep check` names its package")


@dataclass(frozen=True, slots=True)
class VolumeMount:
    """A volume's directory on the host, and the id maps of the node's containers.

    target:  its path in the sandbox, below a directory that the host does not have.
    """

    path: Path
    is_writable: bool = False
    id_maps: IdMaps | None = None
    target: str = VOLUME_PATH


def find_program(name: str) -> str:
    """Return a program's path. Errors: ProgramMissing."""
    if (path := shutil.which(name)) is None:
        raise ProgramMissing(name)
    return path


@asynccontextmanager
async def run_in_sandbox(
    command: Sequence[str],
    volume: VolumeMount | None = None,
    *,
    is_isolated: bool = False,
    is_background: bool = False,
    variables: Mapping[str, str] | None = None,
    files: Mapping[str, str] | None = None,
    stdin: int = DEVNULL,
    stdout: int = PIPE,
    pass_fds: Sequence[int] = (),
    channel_fd: int | None = None,
    grace_s: float = 0.0,
    hostname: str = "",
) -> AsyncIterator[Process]:
    """Run a command during the block, or until the daemon dies. Its stderr is a pipe.

    If the sandbox cannot be built, the process writes the reason to stderr and exits with 125.
    volume:       appears at its target, which is also the working directory.
    is_isolated:  hide the host's network, processes and files, apart from its programs.
    is_background: take the lowest CPU and I/O priority.
    variables:    the whole environment, apart from a default for PATH.
    files:        texts by path, for an isolated sandbox. They appear in an argument list.
    channel_fd:   becomes descriptor 3, since a shell can name only those below 10.
    grace_s:      after the block, send SIGINT and wait this long before SIGKILL.
    hostname:     replaces the node's.
    Errors:       ProgramMissing, OSError.
    """
    program = find_program(command[0])
    plan: launcher.SandboxPlan = {
        "daemon_pid": os.getpid(),
        "volume": str(volume.path) if volume else "",
        "is_writable": volume is not None and volume.is_writable,
        "id_maps": volume.id_maps.to_text() if volume and volume.id_maps else "",
        "is_isolated": is_isolated,
        "is_background": is_background,
        "target": volume.target if volume else "",
        "hostname": hostname,
        "files": dict(files or {}),
        "channel_fd": channel_fd,
    }
    process = await start_child(
        *build_command(launcher.__name__, [json.dumps(plan), program, *command[1:]]),
        stdin=stdin,
        stdout=stdout,
        stderr=PIPE,
        env={"PATH": _SYSTEM_PATH, **(variables or {})},
        pass_fds=pass_fds if channel_fd is None else [*pass_fds, channel_fd],
        start_new_session=True,
        limit=_READ_BYTES,
    )
    try:
        yield process
    finally:
        await run_to_completion(_stop(process, grace_s))


async def _stop(process: Process, grace_s: float) -> None:
    if grace_s and process.returncode is None:
        with suppress(ProcessLookupError, TimeoutError):
            process.send_signal(signal.SIGINT)
            await asyncio.wait_for(_wait_for_exit(process), grace_s)
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
    with suppress(TimeoutError):
        await asyncio.wait_for(_wait_for_exit(process), _KILL_TIMEOUT_S)
    if process.stdin is not None:
        process.stdin.close()  # only now: the program would take it for the end of its input


async def _wait_for_exit(process: Process) -> None:
    """Wait for a process and for its children, which hold its pipes; discard their output."""
    await asyncio.gather(_discard(process.stdout), _discard(process.stderr), process.wait())


async def _discard(pipe: asyncio.StreamReader | None) -> None:
    with suppress(RuntimeError):  # a task of the caller still reads the pipe
        while pipe is not None and await pipe.read(_READ_BYTES):
            pass
