"""Run the manager as a child process of the daemon."""

from __future__ import annotations

import asyncio
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import msgspec

from agent.own_program import build_command
from agent.swarm.ports.manager import (
    ManagerArguments,
    ManagerExit,
    ManagerFailed,
    ManagerProcess,
    ManagerReady,
)
from skep.api.auto_unlock import AutoUnlockSettings
from skep.process.commands import kill_child, start_child
from skep.process.streams import send

_STOP_GRACE_S = 10.0
# Timeout for the last status line of an exited manager: another process may keep its pipe open.
_LAST_LINE_TIMEOUT_S = 1.0
_LINE_LIMIT_BYTES = 1 << 20


class _StatusLine(msgspec.Struct):
    """A JSON line on the manager's stdout that reports either readiness or a fatal error."""

    ready: bool = False
    locked: bool = False
    node_id: str = ""
    error: str = ""
    code: int = 500  # the HTTP status with which the error is reported to API clients
    is_damaged: bool = False


class SubprocessLauncher:
    """Implements `ManagerLauncher`.

    The manager is started through `setpriv --pdeathsig`, so the kernel terminates it when the
    daemon dies. An orphaned manager would prevent the next one from starting.
    """

    def __init__(
        self,
        socket: Path,
        log_level: str = "info",
        log_format: str = "text",
        auto_unlock: AutoUnlockSettings | None = None,
        audit_dir: Path | None = None,
    ) -> None:
        self.socket = socket
        self._has_auto_unlock = auto_unlock is not None
        self._prestarted: dict[ManagerArguments, _ManagerSubprocess] = {}
        self._common_flags = (
            "--wait-for-stdin",
            *("--socket", str(socket)),
            *("--log-level", log_level),
            *("--log-format", log_format),
            *(("--audit-dir", str(audit_dir)) if audit_dir else ()),
            *(("--auto-unlock", msgspec.json.encode(auto_unlock).decode()) if auto_unlock else ()),
        )

    @asynccontextmanager
    async def prestart_manager(self, arguments: ManagerArguments) -> AsyncIterator[None]:
        """Spawn a manager ahead of `launch`, and stop it on exit if it was never launched."""
        self._prestarted[arguments] = await self._spawn(arguments)
        try:
            yield
        finally:
            if unclaimed := self._prestarted.pop(arguments, None):
                await unclaimed.stop()

    async def launch(self, arguments: ManagerArguments) -> ManagerProcess:
        """Start a manager, reusing the process from `prestart_manager` if the arguments match."""
        manager = self._prestarted.pop(arguments, None) or await self._spawn(arguments)
        await manager.start(arguments.init)
        return manager

    async def _spawn(self, arguments: ManagerArguments) -> _ManagerSubprocess:
        try:
            process = await start_child(
                *("setpriv", "--pdeathsig", "SIGTERM", "--"),
                *build_command("manager", _build_flags(arguments)),
                *self._common_flags,
                stdin=PIPE,
                stdout=PIPE,
                start_new_session=True,
                limit=_LINE_LIMIT_BYTES,
            )
        except OSError as error:
            raise ManagerFailed(f"cannot start the manager: {error.strerror}") from error
        return _ManagerSubprocess(process, has_auto_unlock=self._has_auto_unlock)


def _build_flags(arguments: ManagerArguments) -> list[str]:
    return [
        *("--state-dir", str(arguments.state_dir)),
        *("--listen", arguments.listen),
        *("--advertise", arguments.advertise),
        *(["--init"] if arguments.init else []),
        *(flag for address in arguments.join for flag in ("--join", address)),
        *(["--force-new-cluster"] if arguments.force_new_cluster else []),
    ]


class _ManagerSubprocess:
    """Implements `ManagerProcess`."""

    def __init__(self, process: Process, *, has_auto_unlock: bool) -> None:
        self._process = process
        self._has_auto_unlock = has_auto_unlock
        self._last_failure = _StatusLine()

    async def start(self, init: bytes) -> None:
        """Send `init` on stdin and close it. The manager opens no files or sockets until EOF."""
        assert self._process.stdin is not None
        with suppress(ConnectionError):
            await send(self._process.stdin, init)
        self._process.stdin.close()

    async def wait_ready(self) -> ManagerReady:
        """Wait until the manager accepts requests."""
        status = await self._read_status()
        if status.ready:
            return ManagerReady(status.node_id, status.locked)
        exit_code = await self._process.wait()
        raise ManagerFailed(
            status.error or f"the manager ended with {exit_code}: see its log for the reason",
            status.code,
            is_damaged=status.is_damaged,
        )

    async def follow_auto_unlock(self) -> AsyncIterator[str]:
        """Yield the error of each auto-unlock attempt by the manager, or "" if it succeeded."""
        is_locked = self._has_auto_unlock
        while is_locked:
            status = await self._read_status()
            if not status.ready:
                self._last_failure = status
                return
            is_locked = status.locked
            yield status.error

    async def wait_exit(self) -> ManagerExit:
        """Wait until the manager exits, and return its status."""
        exit_code = await self._process.wait()
        try:
            async with asyncio.timeout(_LAST_LINE_TIMEOUT_S):
                status = await self._read_status()
        except (TimeoutError, ManagerFailed):
            status = _StatusLine()
        failure = status if status.error else self._last_failure
        return ManagerExit(exit_code, failure.error, failure.is_damaged)

    async def _read_status(self) -> _StatusLine:
        """Return the next status line, or an empty status if the manager exited silently."""
        assert self._process.stdout is not None
        try:
            line = await self._process.stdout.readline()
        except ValueError as error:
            raise ManagerFailed("the manager's status line is too long") from error
        try:
            return msgspec.json.decode(line, type=_StatusLine)
        except msgspec.MsgspecError:
            return _StatusLine()

    async def stop(self) -> None:
        """Terminate the manager, and kill it after a grace period."""
        with suppress(ProcessLookupError):
            self._process.terminate()
        try:
            async with asyncio.timeout(_STOP_GRACE_S):
                await self._process.wait()
        except TimeoutError:
            await kill_child(self._process)
        # Close stdin last, because EOF makes a process from `prestart_manager` start up.
        assert self._process.stdin is not None
        self._process.stdin.close()
