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
    *command: str, timeout_s: float, env: Mapping[str, str] | None = None
) -> CompletedProcess[bytes]:
    """Run a command without input, and return its output. A time-out or a cancellation kills it.

    Errors:  TimeoutError; any other OSError if the command cannot start.
    """
    process = await start_child(*command, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, env=env)
    try:
        async with asyncio.timeout(timeout_s):
            output, error_output = await process.communicate()
            return CompletedProcess(command, await process.wait(), output, error_output)
    finally:
        if process.returncode is None:
            await run_to_completion(kill_child(process))


async def start_child(*command: str, **options: Any) -> Process:
    """Start a child, as `create_subprocess_exec` does. A cancellation kills it, and waits for it.

    If `create_subprocess_exec` itself is cancelled, it does not reap the child that it started.
    """
    task = asyncio.create_task(asyncio.create_subprocess_exec(*command, **options))
    try:
        return await run_to_completion(task)
    except asyncio.CancelledError:
        if not task.cancelled() and task.exception() is None:
            await run_to_completion(kill_child(task.result()))
        raise


async def kill_child(process: Process) -> None:
    """Kill and reap a child. Tolerate a child that has already exited, as it may at a timeout."""
    with suppress(ProcessLookupError):
        process.kill()
    await process.wait()
