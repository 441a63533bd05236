"""Run restic once, in a sandbox, with its credentials in its environment and in memory files."""

from __future__ import annotations

import asyncio
import os
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

from agent.data.restic.core.failures import ErrorLog, LockGone, is_lock_gone
from agent.data.restic.core.ssh import build_ssh_config
from agent.data.sandbox.process import VolumeMount, find_program, run_in_sandbox
from skep.api.backup_repository import RepositoryKind, parse_location
from skep.api.outbound.route import get_proxy_if_needed
from skep.api.types.data.volume_steps import RepositoryAccess
from skep.process.memory_files import open_memory_file
from skep.process.streams import send
from skep.process.tasks import run_concurrently, wait_first

Write = Callable[[bytes], Awaitable[None]]
Produce = Callable[[Write], Awaitable[None]]
"""Writes all of a stream, or raises an error. It is called again if restic has to start again."""

_INHERITED_VARIABLES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
_READ_BYTES: Final = 1 << 20
_GRACE_S: Final = 3.0
"""The time that restic gets to remove its lock."""


@dataclass(frozen=True, slots=True)
class Invocation:
    """One command of restic.

    max_retries:  end restic when one request has failed this often. It would go on for 15 minutes.
    has_own_pids: hide the node's other processes from it.
    is_background: use one core, at the lowest priority.
    """

    arguments: Sequence[str]
    mount: VolumeMount | None = None
    produce: Produce | None = None
    consume: Write | None = None
    max_retries: int = 7
    has_own_pids: bool = False
    is_background: bool = False


async def run_restic(
    access: RepositoryAccess, cache: Path, invocation: Invocation, hostname: str = ""
) -> str:
    """Run a command to its successful end; return its report of what it has skipped, or "".

    hostname:  the name in its lock.
    Errors:  those of `ErrorLog`, `produce` and `consume`; ProgramMissing, OSError.
    """
    errors = ErrorLog(access)
    variables = await asyncio.to_thread(_build_variables, access, cache)
    if invocation.is_background:
        variables["GOMAXPROCS"] = "1"  # a nice value does not count against other cgroups
    with ExitStack() as files:
        # restic may exit before it has passed on ssh's errors, so ssh writes them to a file.
        ssh_log = _share(files, "")
        options = _build_options(access, files, ssh_log)
        command = [find_program("restic"), *options, *invocation.arguments]
        if invocation.has_own_pids:
            command = ["unshare", "--pid", "--fork", "--kill-child", *command]
        async with run_in_sandbox(
            command,
            invocation.mount,
            variables=variables,
            stdin=PIPE if invocation.produce else DEVNULL,
            is_background=invocation.is_background,
            grace_s=0.0 if "--no-lock" in invocation.arguments else _GRACE_S,
            hostname=hostname,
        ) as process:
            exit_code = await wait_first(
                _follow(process, invocation, errors), _feed(process, invocation.produce)
            )
        if exit_code != 0:
            for line in (await asyncio.to_thread(Path(ssh_log).read_bytes)).splitlines():
                errors.add(line.decode(errors="replace"))
            raise errors.to_error(invocation.arguments[0], exit_code)
    return errors.describe_skipped()


def _build_variables(access: RepositoryAccess, cache: Path) -> dict[str, str]:
    """Return restic's environment. Blocks while it tests whether a server needs the proxy."""
    location = parse_location(access.Address)
    proxy = get_proxy_if_needed(location.url) if location.kind is RepositoryKind.S3 else ""
    given = {"RESTIC_REPOSITORY": access.Address, "RESTIC_PASSWORD": access.Password}
    return {
        **{name: os.environ[name] for name in _INHERITED_VARIABLES if name in os.environ},
        **({"HTTP_PROXY": proxy, "HTTPS_PROXY": proxy} if proxy else {}),
        # restic gets UTF-8, whatever the daemon's locale.
        **{name: os.fsdecode(text.encode()) for name, text in (access.Variables | given).items()},
        "RESTIC_CACHE_DIR": str(cache),
        "RESTIC_PROGRESS_FPS": "1",
        "TMPDIR": str(cache),
        "TZ": "UTC",
    }


def _share(files: ExitStack, content: str) -> str:
    """Put a text into a memory file, and return the path at which a child can open it."""
    path = files.enter_context(open_memory_file(content.encode()))
    os.chmod(path, 0o600)  # ssh refuses a key that others could read
    # ssh closes the descriptors that it inherits, so it opens those of this process.
    return path.replace("self", os.readlink("/proc/self"))


def _build_options(access: RepositoryAccess, files: ExitStack, ssh_log: str) -> list[str]:
    share = partial(_share, files)
    options = ["--cacert", share(access.CACertificates)] if access.CACertificates else []
    if (location := parse_location(access.Address)).kind is RepositoryKind.SFTP:
        config = share(build_ssh_config(location, share(access.SSHKey), share(access.KnownHosts)))
        ssh = f"{find_program('ssh')} -F {config} -E {ssh_log} server -s sftp"
        options += ["--option", f"sftp.command={ssh}"]
    return options


async def _follow(process: Process, invocation: Invocation, errors: ErrorLog) -> int:
    """Read restic's output to its end, and return its exit code."""
    stdout, stderr = process.stdout, process.stderr
    assert stdout is not None
    assert stderr is not None

    async def read_output() -> None:
        while chunk := await stdout.read(_READ_BYTES):
            if invocation.consume is not None:
                await invocation.consume(chunk)

    async def read_errors() -> None:
        while not stderr.at_eof():
            with suppress(ValueError):  # a line beyond the reader's limit is dropped
                line = (await stderr.readline()).decode(errors="replace")
                if is_lock_gone(line):
                    raise LockGone("other runs of restic keep changing the repository's locks")
                if errors.add(line) >= invocation.max_retries:
                    raise errors.to_error(invocation.arguments[0], None)

    await run_concurrently(read_output(), read_errors())
    return await process.wait()


async def _feed(process: Process, produce: Produce | None) -> NoReturn:
    """Write restic's input, and close it only if it is whole: restic saves a snapshot at EOF."""
    if produce is not None and (stdin := process.stdin) is not None:

        async def write(chunk: bytes) -> None:
            try:
                await send(stdin, chunk)
            except OSError:
                await _wait_forever()  # restic has exited, and `_follow` learns why

        await produce(write)
        stdin.close()
    await _wait_forever()


async def _wait_forever() -> NoReturn:
    await asyncio.Event().wait()
    raise AssertionError
