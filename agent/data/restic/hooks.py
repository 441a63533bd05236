"""Run the commands of a backup, so that `After` follows `Before` whatever happens.

A file in the data root records them meanwhile. If the daemon is killed, the next one ends the
command that was running, and runs `After`.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Struct
from msgspec.structs import replace

from agent.data.commands import (
    HOOK_TIMEOUT_S,
    CommandFailed,
    ShellCommand,
    get_output,
    run_in_container,
)
from agent.data.env import DataEnv
from agent.data.restic.process import Write
from skep.api.errors import SkepError
from skep.api.ids import new_id
from skep.api.types.data.volume_steps import BackUpVolume, StageDump
from skep.process.atomic_files import replace_file
from skep.process.tasks import finish_in_thread, run_to_completion

log = structlog.get_logger(__name__)

DUMP_SILENCE_S: Final = 3600.0
_JOURNAL: Final = "restic/hooks"


class _Entry(Struct, frozen=True):
    """A backup's container, and its latest command. `started` tells that from a reused pid."""

    container_id: str
    after: str
    pid: int = 0
    started: str = ""


class BackupCommands:
    """Runs the commands of one backup in its container."""

    def __init__(self, env: DataEnv, path: Path, entry: _Entry) -> None:
        self._env = env
        self._path = path
        self._entry = entry

    async def dump(self, script: str, write: Write) -> list[str]:
        """Run the dump command, and return its warnings. Errors: CommandFailed."""
        command = ShellCommand("the dump command", script, DUMP_SILENCE_S, write, self.save)
        return await run_in_container(self._env.containers, self._entry.container_id, command)

    async def run_before(self, script: str) -> None:
        """Run the first hook. Errors: CommandFailed."""
        name = "the command before the backup"
        await self._run(ShellCommand(name, script, HOOK_TIMEOUT_S, on_start=self.save))

    async def finish(self) -> None:
        """Run the second hook, and delete the journal's entry. Errors: CommandFailed."""
        try:
            name = "the command after the backup"
            await self._run(ShellCommand(name, self._entry.after, HOOK_TIMEOUT_S))
        finally:
            await finish_in_thread(self._path.unlink, missing_ok=True)

    async def save(self, pid: int = 0) -> None:
        """Write the journal's entry. Errors: OSError."""

        def write() -> None:
            entry = replace(self._entry, pid=pid, started=_read_start_time(pid))
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            replace_file(self._path, msgspec.json.encode(entry))

        await finish_in_thread(write)

    async def _run(self, command: ShellCommand) -> None:
        if command.script:
            await run_in_container(self._env.containers, self._entry.container_id, command)


@asynccontextmanager
async def run_hooks(env: DataEnv, step: BackUpVolume | StageDump) -> AsyncIterator[BackupCommands]:
    """Run `Before`, the block and `After`. Errors: CommandFailed, OSError."""
    path = env.data_root / _JOURNAL / f"{new_id()}.json"
    commands = BackupCommands(env, path, _Entry(step.ContainerID, step.After))
    if not (step.Before or step.Dump or step.After):
        yield commands
        return
    await env.hooks_recovered.wait()  # an old `After` must not undo the new `Before`
    await commands.save()
    try:
        await commands.run_before(step.Before)
        yield commands
    except BaseException as error:
        failure = await run_to_completion(_try_to_finish(commands))
        if failure and isinstance(error, SkepError):
            output = [*get_output(error), *get_output(failure)]
            raise CommandFailed(f"{error.message}; then {failure}", output) from error
        raise
    await run_to_completion(commands.finish())


async def recover_hooks(env: DataEnv) -> None:
    """Finish the backups' commands that an earlier daemon has left. Call it at the node's start."""
    if env.hooks_recovered.is_set():
        return
    for path in await asyncio.to_thread(list, (env.data_root / _JOURNAL).glob("*.json")):
        try:
            entry = msgspec.json.decode(await asyncio.to_thread(path.read_bytes), type=_Entry)
        except (OSError, msgspec.DecodeError, UnicodeError) as error:
            log.warning("volumes.hook_journal_unreadable", path=str(path), error=str(error))
            continue
        if entry.started and entry.started == await asyncio.to_thread(_read_start_time, entry.pid):
            await env.containers.runtime.end_script(entry.pid)
        await run_to_completion(_try_to_finish(BackupCommands(env, path, entry)))
    env.hooks_recovered.set()


async def _try_to_finish(commands: BackupCommands) -> Exception | None:
    """Finish an interrupted backup's commands; return the error, if any."""
    try:
        await commands.finish()
    except (SkepError, OSError) as error:
        log.warning("volumes.after_hook_failed", error=str(error))
        return error
    return None


def _read_start_time(pid: int) -> str:
    """Return the boot and the tick at which a process has started; "" if there is none."""
    with suppress(OSError):
        ticks = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[19]
        return f"{Path('/proc/sys/kernel/random/boot_id').read_text().strip()} {ticks.decode()}"
    return ""
