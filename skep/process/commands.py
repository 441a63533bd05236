"""Run short-lived commands without leaking child processes."""

from __future__ import annotations

import asyncio
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Mapping
from contextlib import suppress
from subprocess import CompletedProcess
from typing import Any

from skep.process.tasks import run_to_completion


async def run_command(
    *command: str, timeout_s: float, env: Mapping[str, str] | None = None, stdin: bytes = b""
) -> CompletedProcess[bytes]:
    """Run a command, and return its output. Kill it on timeout or cancellation.

    Errors:  TimeoutError; any other OSError if the command cannot start.
    """
    source = PIPE if stdin else DEVNULL
    process = await start_child(*command, stdin=source, stdout=PIPE, stderr=PIPE, env=env)
    try:
        async with asyncio.timeout(timeout_s):
            output, error_output = await process.communicate(stdin or None)
            return CompletedProcess(command, await process.wait(), output, error_output)
    finally:
        if process.returncode is None:
            await run_to_completion(kill_child(process))


async def start_child(*command: str, **options: Any) -> Process:
    """Start a child process, and kill and reap it if the caller is cancelled meanwhile.

    This wraps `create_subprocess_exec`, which does not reap its child when it is cancelled.
    """
    task = asyncio.create_task(asyncio.create_subprocess_exec(*command, **options))
    try:
        return await run_to_completion(task)
    except asyncio.CancelledError:
        if not task.cancelled() and task.exception() is None:
            await run_to_completion(kill_child(task.result()))
        raise


async def kill_child(process: Process) -> None:
    """Kill and reap a child process, which may already have exited just as a timeout expired."""
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()
