"""Wait for a condition: `wait_until` in plain tests, and `until` in asynchronous tests."""

from __future__ import annotations

import asyncio
import inspect
import os
import time
from collections.abc import Callable
from pathlib import Path

# The factor for all timeouts. It is raised on slow, emulated machines.
TIMEOUT_SCALE = float(os.environ.get("SKEP_TEST_PATIENCE", "1"))
_MAX_REST_S = 0.5
_PROCESS_POLL_S = 0.02


def wait_until(
    condition: Callable[[], object], what: str = "the condition", timeout_s: float = 20.0
) -> None:
    """Wait until the condition holds. On a timeout, fail with a message that names `what`."""
    deadline_s = time.monotonic() + timeout_s * TIMEOUT_SCALE
    interval_s = 0.01
    while True:
        started_s = time.monotonic()
        if condition():
            return
        if started_s > deadline_s:
            raise AssertionError(f"timed out waiting for {what}")
        # Polls must not starve the awaited work: they slow down, and an expensive one rests longer.
        rest_s = min(time.monotonic() - started_s, _MAX_REST_S)
        time.sleep(max(interval_s * TIMEOUT_SCALE, rest_s))
        interval_s = min(1.5 * interval_s, 0.1)


def wait_for_process(
    pid: int, condition: Callable[[], object], what: str, timeout_s: float = 20.0
) -> None:
    """Wait until the condition holds, for as long as a process makes progress.

    Only the time that the process sleeps counts, and not its work or its wait for a busy machine.
    """
    remaining_s = timeout_s * TIMEOUT_SCALE
    while not condition():
        if remaining_s < 0:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(_PROCESS_POLL_S)
        if read_process_state(pid) not in ("R", "D"):
            remaining_s -= _PROCESS_POLL_S


def read_process_state(pid: int) -> str:
    """Return the letter of a process's state, as `ps` shows it; "X" if the process is gone."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]
    except (FileNotFoundError, ProcessLookupError):
        return "X"


async def until(
    condition: Callable[[], object], what: str = "the condition", timeout_s: float = 60.0
) -> None:
    """Let other tasks run until a function, plain or async, returns a true value.

    The tasks that are ready then run too. On a busy machine, a poll can fall between a task's
    visible step and its next sleep, which would miss the test's next advance of a fake clock.
    """
    interval_s = 0.001
    try:
        async with asyncio.timeout(timeout_s * TIMEOUT_SCALE):
            while not (await result if inspect.isawaitable(result := condition()) else result):
                await asyncio.sleep(interval_s)
                interval_s = min(1.1 * interval_s, 0.02)
    except TimeoutError as error:
        raise AssertionError(f"timed out waiting for {what}") from error
    await run_ready_tasks()


async def step_until(condition: Callable[[], object], what: str = "the condition") -> None:
    """Run the event loop one iteration at a time, and stop at the first that meets the condition.

    Unlike `until`, this finds a state that lasts only for a moment, but it cannot wait for I/O.
    """
    for _ in range(500):
        if condition():
            return
        await asyncio.sleep(0)
    raise AssertionError(f"gave up waiting for {what}")


async def run_ready_tasks() -> None:
    """Let the event loop's ready tasks run, and the tasks that they wake."""
    for _ in range(50):
        await asyncio.sleep(0)
