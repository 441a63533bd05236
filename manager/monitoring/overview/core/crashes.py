"""Findings about tasks that run now, but whose predecessors have crashed.

In a *slow* crash loop, a task crashes repeatedly, but runs for a while between the crashes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.orchestrator.core.crash_loops import (
    MAX_CRASHES,
    RECENT_NS,
    STABLE_NS,
    find_slow_loop,
    has_outlasted,
    has_recent_crashes,
    is_in_slow_loop,
)
from manager.orchestrator.core.replicated import get_replicas
from manager.reporting.finding import format_span
from manager.stacks.core.history import find_origin_revision
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Crash, CrashCause, CrashCount, Task
from manager.state.queries.releases import find_release, name_deploy
from manager.state.queries.revisions import revisions_of
from skep.api.reasons.tasks import TaskReason, parse_task_error
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.tasks import OUT_OF_MEMORY, TaskSpec
from skep.process.times import HOUR_NS, MINUTE_NS

_OOM_WARNING_NS: Final = HOUR_NS
_REPLICAS_PER_CRASH: Final = 10
_GAP_FACTOR: Final = 3
_HEALTHY_RUN_NS: Final = MINUTE_NS


def list_tasks_with_crashes(view: View, service: Service) -> list[Task]:
    """Return the tasks that `check_crashes` may report, regardless of the current time."""
    tasks = view.tasks.by(service=service.id)
    return [task for task in tasks if is_in_slow_loop(task) or has_recent_crashes(task)]


def check_crashes(reporter: ServiceReporter, tasks: Sequence[Task]) -> Iterator[Finding]:
    """Report a slow crash loop, or else recent kills for lack of memory and repeated restarts."""
    if (loop := _report_slow_loop(reporter, tasks)) is not None:
        yield loop
        return
    # Two live tasks of a slot have the same crashes.
    crashes = {
        crash.task_id: (crash, task)
        for task in filter(has_recent_crashes, tasks)
        for crash in (task.crashes.recent if task.crashes else ())
        if reporter.now_ns - crash.time_ns < RECENT_NS
    }
    ordered = sorted(crashes.values(), key=lambda pair: pair[0].time_ns)
    if finding := _report_kills(reporter, ordered) or _report_restarts(reporter, ordered):
        yield finding


def estimate_onset_ns(crashes: CrashCount) -> int:
    """Return when a slot's present crashes began.

    A single long run separates them from earlier crashes. Several long runs are a slow loop.
    """
    relapses = [crash for crash in crashes.recent if crash.time_ns > crashes.first_ns]
    was_healthy = len(relapses) == 1 and crashes.longest_run_ns >= _HEALTHY_RUN_NS
    return relapses[0].time_ns if was_healthy else crashes.first_ns


def describe_error(error: str, spec: TaskSpec) -> str:
    """Add the memory limit to the error of a task that ran out of memory."""
    is_out_of_memory = TaskReason.OUT_OF_MEMORY in parse_task_error(error)
    return f"{error} ({describe_memory_limit(spec)})" if is_out_of_memory else error


def describe_memory_limit(spec: TaskSpec) -> str:
    """Describe a task's memory limit, for a message about a kill."""
    limits = spec.Resources.Limits if spec.Resources else None
    if limits is None or not limits.MemoryBytes:
        return "it has no limit, so its node ran out"
    return f"its limit is {limits.MemoryBytes / 2**20:.6g} MiB"


def _report_slow_loop(reporter: ServiceReporter, tasks: Iterable[Task]) -> Finding | None:
    """Report a slow loop; as a warning once every task has far outlasted its predecessors."""
    now_ns = reporter.now_ns
    loops = [(task, crashes) for task in tasks if (crashes := find_slow_loop(task, now_ns))]
    if not loops:
        return None
    task, last = max(loops, key=lambda loop: loop[1].last_ns)
    count = sum(crashes.count for _, crashes in loops)
    first_ns = min(crashes.first_ns for _, crashes in loops)
    message = (
        f"crash loop: {count} crashes in {format_span(now_ns - first_ns)}"
        f"{_describe_origin(reporter, task)}: {describe_error(last.error, task.spec)}"
    )
    has_recovered = all(has_outlasted(task, crashes, now_ns) for task, crashes in loops)
    level = Level.WARNING if has_recovered else Level.ERROR
    onset_ns = min(estimate_onset_ns(crashes) for _, crashes in loops)
    return reporter.report(level, "crash-loop", message, task_id=last.task_id, started_ns=onset_ns)


def _report_kills(
    reporter: ServiceReporter, crashes: Sequence[tuple[Crash, Task]]
) -> Finding | None:
    kills = [(crash, task) for crash, task in crashes if crash.cause is CrashCause.OUT_OF_MEMORY]
    if not kills:
        return None
    (first, _), (last, task), now_ns = kills[0], kills[-1], reporter.now_ns
    if now_ns - last.time_ns >= max(_OOM_WARNING_NS, _compute_quiet_ns([c for c, _ in kills])):
        return None
    age = format_span(now_ns - last.time_ns)
    message = f"task {task.slot_name} was killed {age} ago"
    if len(kills) > 1:
        span = format_span(now_ns - first.time_ns)
        message = f"{len(kills)} tasks were killed in {span}, the last {age} ago"
    message += f"{_describe_origin(reporter, task)}: {describe_error(OUT_OF_MEMORY, task.spec)}"
    return reporter.report(
        Level.WARNING, "out-of-memory", message, task_id=last.task_id, started_ns=first.time_ns
    )


def _report_restarts(
    reporter: ServiceReporter, crashes: Sequence[tuple[Crash, Task]]
) -> Finding | None:
    replicas = get_replicas(reporter.service.spec) if reporter.service.spec.Mode.Replicated else 0
    if len(crashes) < max(MAX_CRASHES, replicas // _REPLICAS_PER_CRASH):
        return None
    (first, _), (last, task), now_ns = crashes[0], crashes[-1], reporter.now_ns
    if now_ns - last.time_ns >= max(STABLE_NS, _compute_quiet_ns([c for c, _ in crashes])):
        return None
    is_unhealthy = all(crash.cause is CrashCause.UNHEALTHY for crash, _ in crashes)
    message = (
        f"{len(crashes)} tasks {'were stopped as unhealthy' if is_unhealthy else 'crashed'} in "
        f"{format_span(now_ns - first.time_ns)}, the last {format_span(now_ns - last.time_ns)} ago"
        f"{_describe_origin(reporter, task)}: {task.crashes.error if task.crashes else ''}"
    )
    return reporter.report(
        Level.WARNING, "restarts", message, task_id=last.task_id, started_ns=first.time_ns
    )


def _compute_quiet_ns(crashes: Sequence[Crash]) -> int:
    """Return how long the next crash must fail to come until a series counts as over."""
    return _GAP_FACTOR * (crashes[-1].time_ns - crashes[0].time_ns) // max(len(crashes) - 1, 1)


def _describe_origin(reporter: ServiceReporter, task: Task) -> str:
    """Describe the stack or service revision that introduced a task's spec."""
    view, service = reporter.view, reporter.service
    stack = service.spec.Labels.get(NAMESPACE_LABEL, "")
    if task.spec == service.spec.TaskTemplate and (
        origin := find_origin_revision(view, stack, service)
    ):
        return f", since {name_deploy(origin)} of stack {stack}"
    numbers = [r.number for r in revisions_of(view, service.id) if r.spec.TaskTemplate == task.spec]
    if numbers and (release := find_release(view, service, numbers[-1])):
        return f", since revision {release.describe()} of stack {stack}"
    return f", since revision {numbers[-1]} of the service" if numbers else ""
