"""Report slow crash loops: a service's tasks repeatedly run for a while, and then crash."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.orchestrator.core.crash_loops import find_slow_loop, has_outlasted, is_in_slow_loop
from manager.reporting.finding import FindingSubject
from manager.stacks.core.history import find_origin
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.revisions import revisions_of
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level
from skep.api.types.stacks import NAMESPACE_LABEL
from skep.process.times import SECOND_NS


def list_looping_tasks(view: View, service: Service) -> list[Task]:
    """Return the tasks that `check_crash_loop` may report, whatever the time."""
    return [*filter(is_in_slow_loop, view.tasks.by(service=service.id))]


def check_crash_loop(
    view: View, service: Service, tasks: Iterable[Task], now_ns: int
) -> Iterator[Finding]:
    """Report slow crash loops; only as a warning once all tasks have run longer than before."""
    loops = [(task, crashes) for task in tasks if (crashes := find_slow_loop(task, now_ns))]
    if not loops:
        return
    task, last = max(loops, key=lambda loop: loop[1].last_ns)
    count = sum(crashes.count for _, crashes in loops)
    span_ns = now_ns - min(crashes.first_ns for _, crashes in loops)
    message = (
        f"crash loop: {count} crashes in {_format_span(span_ns)}"
        f"{_describe_origin(view, service, task)}: {last.error}"
    )
    is_over = all(has_outlasted(task, crashes, now_ns) for task, crashes in loops)
    name = service.spec.Name
    log_source = last.task_id if last.task_id in view.tasks else name
    command = f"docker service logs --tail 20 {log_source}"
    level = Level.WARNING if is_over else Level.ERROR
    yield FindingSubject("service", name).report(level, "crash-loop", message, command)


def _describe_origin(view: View, service: Service, task: Task) -> str:
    """Name the deploy or the update that introduced a task's spec."""
    stack = service.spec.Labels.get(NAMESPACE_LABEL, "")
    if task.spec == service.spec.TaskTemplate and (origin := find_origin(view, stack, service)):
        return f", since revision {origin.number} of stack {stack}"
    numbers = [r.number for r in revisions_of(view, service.id) if r.spec.TaskTemplate == task.spec]
    return f", since revision {numbers[-1]} of the service" if numbers else ""


def _format_span(span_ns: int) -> str:
    seconds = span_ns // SECOND_NS
    if seconds < 120:
        return f"{seconds} s"
    return f"{seconds // 60} min" if seconds < 7200 else f"{seconds // 3600} h"
