"""Detect crash loops caused by a deploy, even if each task outlives the update's monitor period."""

from __future__ import annotations

from collections.abc import Iterable

from manager.orchestrator.core.crash_loops import find_slow_loop, has_outlasted
from manager.orchestrator.core.dependencies import find_wait
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import CrashCount, Task
from manager.state.queries.task_groups import select_tasks
from skep.api.types.tasks import TaskState


def find_new_crash_loop(
    view: View | Transaction, revision: StackRevision, service: Service, now_ns: int
) -> CrashCount | None:
    """Return the crash count of a slot whose crash loop began during the deploy, if any."""
    for task in select_tasks(view, service.id, _began_crashing, revision.meta.created_ns):
        crashes = task.crashes and find_slow_loop(task, now_ns)
        if (
            crashes
            # Ignore runs that started before the deploy last made progress, because a dependency
            # may not have been ready yet.
            and crashes.last_ns - crashes.longest_run_ns > revision.progress_ns
            and task.spec == service.spec.TaskTemplate
            and crashes.error not in revision.known_failures.get(service.spec.Name, ())
            and not has_outlasted(task, crashes, now_ns)
        ):
            return None if find_wait(view, service).reason else crashes
    return None


def _began_crashing(task: Task, since_ns: int) -> bool:
    return task.crashes is not None and task.crashes.first_ns >= since_ns


def is_any_unavailable(view: View | Transaction, service_ids: Iterable[str]) -> bool:
    """Return whether any of these services is a job or has no running task."""
    return any(
        service.job is not None
        or all(t.status.State is not TaskState.RUNNING for t in view.tasks.by(service=service.id))
        for service in filter(None, map(view.services.get, service_ids))
    )
