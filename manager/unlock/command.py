"""Encrypt the unlock key with operator-supplied commands, such as a cloud KMS client."""

from __future__ import annotations

import asyncio
import os
import signal
from asyncio.subprocess import PIPE, Process
from collections.abc import Sequence
from contextlib import suppress

from skep.api.auto_unlock import UnlockCommands
from skep.api.errors import Unavailable
from skep.pki.tokens import redact_unlock_keys
from skep.process.printable import sanitize_line
from skep.process.streams import send

_MAX_OUTPUT_BYTES = 64 << 10
_MAX_REASON_LENGTH = 300


class CommandCipher:
    """Implements `UnlockKeyCipher`."""

    def __init__(self, commands: UnlockCommands) -> None:
        self._commands = commands

    async def encrypt(self, plaintext: bytes) -> bytes:
        """Return the output of the `encrypt` command."""
        return await _run(self._commands.encrypt, plaintext)

    async def decrypt(self, ciphertext: bytes) -> bytes:
        """Return the output of the `decrypt` command."""
        return await _run(self._commands.decrypt, ciphertext)


async def _run(command: Sequence[str], stdin: bytes) -> bytes:
    """Run a command, and kill its process group if cancelled. Errors: Unavailable."""
    program = command[0]
    try:
        process = await asyncio.create_subprocess_exec(
            *command, stdin=PIPE, stdout=PIPE, stderr=PIPE, start_new_session=True
        )
    except OSError as error:
        raise Unavailable(f"cannot run {program}: {error.strerror}") from error
    try:
        _, output, stderr = await asyncio.gather(
            _write_input(process, stdin),
            _read_output(process, process.stdout),
            _read_output(process, process.stderr),
        )
        exit_code = await process.wait()
    except BaseException:
        _kill(process)
        raise
    if max(len(output), len(stderr)) > _MAX_OUTPUT_BYTES:
        raise Unavailable(f"{program} wrote more than {_MAX_OUTPUT_BYTES} bytes")
    if exit_code != 0:
        raise Unavailable(f"{program} ended with {exit_code}{_format_stderr(stderr)}")
    return output


async def _write_input(process: Process, content: bytes) -> None:
    assert process.stdin is not None
    with suppress(ConnectionError):  # the exit code shows whether the command failed
        await send(process.stdin, content)
    process.stdin.close()


async def _read_output(process: Process, stream: asyncio.StreamReader | None) -> bytes:
    """Read a stream to its end; kill a process that writes too much."""
    assert stream is not None
    output = b""
    while chunk := await stream.read(_MAX_OUTPUT_BYTES):
        if len(output) <= _MAX_OUTPUT_BYTES:
            output += chunk
        if len(output) > _MAX_OUTPUT_BYTES:
            _kill(process)
    return output


def _kill(process: Process) -> None:
    with suppress(ProcessLookupError, PermissionError):  # PermissionError: it runs under sudo
        os.killpg(process.pid, signal.SIGKILL)


def _format_stderr(stderr: bytes) -> str:
    """Return the last line of a command's standard error."""
    lines = redact_unlock_keys(stderr.decode(errors="replace")).strip().splitlines()
    return f": {sanitize_line(lines[-1], _MAX_REASON_LENGTH)}" if lines else ""
