"""Run the manager as a child process of the daemon."""

from __future__ import annotations

import asyncio
from asyncio.subprocess import DEVNULL, PIPE, Process
from contextlib import suppress
from pathlib import Path

import msgspec

from agent.own_program import command
from agent.ports.manager_process import Child, Ended, ManagerArguments, ManagerFailed, Ready
from process.streams import send

_STOP_GRACE_S = 10.0
# How long to read the last message of an ended process: another process may still hold its pipe.
_LAST_WORDS_S = 1.0
_LINE_LIMIT_BYTES = 1 << 20


class _Line(msgspec.Struct):
    """A line from a manager: that it serves, or why it ends."""

    ready: bool = False
    locked: bool = False
    node_id: str = ""
    error: str = ""
    code: int = 500


class ManagerProcesses:
    """Fulfils `Launcher`.

    When the daemon dies, for whatever reason, the kernel stops its manager, which would otherwise
    block the next one. setpriv requests this before the manager's program starts.
    """

    def __init__(self, socket: Path, log_level: str = "info", log_format: str = "text") -> None:
        self._same = (
            *("--socket", str(socket)),
            *("--log-level", log_level),
            *("--log-format", log_format),
        )

    async def launch(self, arguments: ManagerArguments) -> Child:
        """Start a manager."""
        try:
            process = await asyncio.create_subprocess_exec(
                *("setpriv", "--pdeathsig", "SIGTERM", "--"),
                *command("manager", _flags(arguments)),
                *self._same,
                stdin=PIPE if arguments.init else DEVNULL,
                stdout=PIPE,
                start_new_session=True,
                limit=_LINE_LIMIT_BYTES,
            )
        except OSError as error:
            raise ManagerFailed(f"cannot start the manager: {error.strerror}") from error
        if process.stdin is not None:
            with suppress(ConnectionError):
                await send(process.stdin, arguments.init)
            process.stdin.close()
        return _ManagerChild(process)


def _flags(arguments: ManagerArguments) -> list[str]:
    return [
        *("--state-dir", str(arguments.state_dir)),
        *("--listen", arguments.listen),
        *("--advertise", arguments.advertise),
        *(["--init"] if arguments.init else []),
        *(word for each in arguments.join for word in ("--join", each)),
        *(["--force-new-cluster"] if arguments.force_new_cluster else []),
    ]


class _ManagerChild:
    """Fulfils `Child`."""

    def __init__(self, process: Process) -> None:
        self._process = process

    async def ready(self) -> Ready:
        """Wait until it serves."""
        said = await self._line()
        if said.ready:
            return Ready(said.node_id, said.locked)
        code = await self._process.wait()
        raise ManagerFailed(
            said.error or f"the manager ended with {code}: its own log says why", said.code
        )

    async def ended(self) -> Ended:
        """Wait until it has ended; return how."""
        code = await self._process.wait()
        try:
            async with asyncio.timeout(_LAST_WORDS_S):
                said = await self._line()
        except (TimeoutError, ManagerFailed):
            said = _Line()
        return Ended(code, said.error)

    async def _line(self) -> _Line:
        """Return its next line; an empty one if it ended without a message."""
        assert self._process.stdout is not None
        try:
            line = await self._process.stdout.readline()
        except ValueError as error:
            raise ManagerFailed("the manager's line has no end") from error
        try:
            return msgspec.json.decode(line, type=_Line)
        except msgspec.MsgspecError:
            return _Line()

    async def stop(self) -> None:
        """Stop it, and kill it after a while."""
        with suppress(ProcessLookupError):
            self._process.terminate()
        try:
            async with asyncio.timeout(_STOP_GRACE_S):
                await self._process.wait()
        except TimeoutError:
            with suppress(ProcessLookupError):
                self._process.kill()
            await self._process.wait()
