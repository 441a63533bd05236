"""Add the last lines of their tasks to the findings of an overview."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.monitoring.overview.core.excerpts import select_lines
from manager.reporting.traffic_verdicts import SLOW_RESPONSES, TRAFFIC_REASONS
from manager.stacks.progress.failed_tasks import TaskOutput, describe_failed_task
from manager.stacks.task_output import read_output
from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.tunnel.tunnels import OpenStream
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import InvalidArgument
from skep.api.types.monitoring.overview import MAX_NAMED_FINDINGS, Finding, FindingLevel, Overview
from skep.api.types.tasks import TaskState
from skep.process.clock import Clock
from skep.process.times import SECOND_NS, from_api_time

MAX_FINDINGS: Final = 10
"""Only the most urgent findings get output."""
TIMEOUT_S: Final = 2.0

_SEARCHED_LINES: Final = 500
_SINCE_MARGIN_S: Final = 10


def parse_named_findings(view: View, texts: Sequence[str]) -> Overview:
    """Return an overview with only the findings that a client names, and without their messages.

    A finding whose task is gone, or hidden from the user, is left out. Errors: InvalidArgument.
    """
    if len(texts) > MAX_NAMED_FINDINGS or any(text.count(",") != 2 for text in texts):
        raise InvalidArgument(
            f"invalid finding: name up to {MAX_NAMED_FINDINGS}, each as TaskID,Reason,Since"
        )
    problems = [
        Finding(
            Level=FindingLevel.ERROR,
            Reason=reason,
            Kind="service",
            Name=task.service_name,
            Message="",
            Command="",
            Since=since,
            TaskID=task.id,
            ServiceID=task.service_id,
        )
        for task_id, reason, since in (text.split(",") for text in texts)
        if (task := view.tasks.get(task_id))
    ]
    return Overview(IsStale=False, Nodes=0, Services=0, Counts={}, Problems=problems, Changes=[])


async def add_output(
    overview: Overview,
    view: View,
    rights: Rights | Unrestricted,
    open_stream: OpenStream,
    clock: Clock,
) -> Overview:
    """Fill in `Output` for the problems whose service's logs the user may read."""
    readable = [
        (index, task)
        for index, finding in enumerate(overview.Problems)
        if (task := view.tasks.get(finding.TaskID)) and _may_read_logs(view, rights, task)
    ][:MAX_FINDINGS]
    problems = [*overview.Problems]

    async def fill(index: int, task: Task) -> None:
        limits = _SEARCHED_LINES, TIMEOUT_S, _choose_since_s(problems[index])
        output = await read_output(open_stream, clock, view, task, *limits)
        # Masking needs all of the task's secrets, also those that the user may not list.
        arguments = view.unfiltered, problems[index], task, output
        problems[index] = await asyncio.to_thread(_with_output, *arguments)

    await asyncio.gather(*(fill(index, task) for index, task in readable))
    return replace(overview, Problems=problems)


def _choose_since_s(finding: Finding) -> int:
    """Return the time before which a running task's lines may be about an earlier fault."""
    if finding.Reason not in TRAFFIC_REASONS or not finding.Since:
        return 0
    return from_api_time(finding.Since) // SECOND_NS - _SINCE_MARGIN_S


def _may_read_logs(view: View, rights: Rights | Unrestricted, task: Task) -> bool:
    owner = get_owner(view.services.get(task.service_id))
    return rights is UNRESTRICTED or rights.allows("logs", "service", owner)


def _with_output(view: View, finding: Finding, task: Task, output: TaskOutput) -> Finding:
    excerpt = select_lines(
        output.log,
        output.stderr,
        has_ended=task.status.State > TaskState.RUNNING,
        is_slow=finding.Reason == SLOW_RESPONSES,
    )
    record = describe_failed_task(view, task, replace(output, log=excerpt))
    health = [f"health check: {line}" for line in record.HealthOutput.splitlines()[-2:]]
    note = [f"({record.Note})"] if record.Note else []
    return replace(finding, Output=[*record.Log.splitlines(), *health, *note])
