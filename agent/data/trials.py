"""The steps of a trial restore: measure the node's spare memory, and examine the trial's task."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from agent.data.commands import HOOK_TIMEOUT_S, CommandFailed, ShellCommand, run_in_container
from agent.data.env import DataEnv, StepProgress
from engine.containers.core.health import HealthStatus
from engine.containers.record import ContainerRecord
from skep.api.errors import Conflict
from skep.api.types.data.volume_steps import ExaminedTask, ExamineTask, MeasureMemory

_SETTLE_S: Final = 10.0
"""How long a server without a health check must run. It is also the pause between queries."""
_QUERY_ATTEMPTS: Final = 6


async def measure_memory(_env: DataEnv, _step: MeasureMemory, _progress: StepProgress) -> int:
    """Return the bytes of memory that new programs can get without swapping."""
    meminfo = await asyncio.to_thread(Path("/proc/meminfo").read_text)
    return int(meminfo.partition("MemAvailable:")[2].split()[0]) << 10


async def examine_task(env: DataEnv, step: ExamineTask, _progress: StepProgress) -> ExaminedTask:
    """Check that a task keeps running, and run its queries. Errors: Conflict, CommandFailed."""
    has_health_check = _get_working(env, step).health is not None
    # Without a health check, nothing shows when the server is ready.
    may_be_starting = step.IsServer and not has_health_check
    for attempts_left in reversed(range(_QUERY_ATTEMPTS if may_be_starting else 1)):
        await env.containers.clock.sleep(_SETTLE_S if may_be_starting else 0)
        _get_working(env, step)
        try:
            for query in step.Queries:
                command = ShellCommand("the query", query, HOOK_TIMEOUT_S)
                await run_in_container(env.containers, step.ContainerID, command)
        except CommandFailed:
            if not attempts_left:
                raise
        else:
            break
    return ExaminedTask(HasHealthCheck=has_health_check)


def _get_working(env: DataEnv, step: ExamineTask) -> ContainerRecord:
    record = env.containers.store.get(step.ContainerID)
    if not record.state.has_process:
        raise Conflict(f"the trial's container has exited with code {record.state.exit_code}")
    if record.health is not None and record.health.status is not HealthStatus.HEALTHY:
        raise Conflict("the trial's container is not healthy")
    return record
