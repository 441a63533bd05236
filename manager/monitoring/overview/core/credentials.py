"""Findings about running tasks whose leases or identity tokens cannot be renewed."""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.updater import is_update_paused, is_updating
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.reporting.finding import FindingSubject, suggest_ps_command
from manager.state.core.query import View
from manager.state.objects.service import Service
from skep.api.reasons.tasks import TaskReason, parse_task_error
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.tasks import TaskState

_INVALID_REASONS: Final = frozenset({TaskReason.CREDENTIALS_EXPIRED, TaskReason.PASSWORD_REFUSED})


def check_credentials(view: View, service: Service) -> list[Finding]:
    """Report running tasks whose credentials cannot be renewed, or whose replacement is stuck."""
    tasks = view.tasks.by(service=service.id)
    healthy = {t.id: t for t in tasks if is_healthy(t) and t.desired_state <= TaskState.COMPLETE}
    errors_by_task = {
        task.ending_task_id: f"its replacement cannot start: {task.status.Err}"
        for task in sorted(tasks, key=lambda task: task.meta.created_ns)
        if task.status.Err and task.ending_task_id in healthy
    }
    errors_by_task |= {task.id: task.status.Err for task in healthy.values() if task.status.Err}
    errors = [*errors_by_task.values()]
    if is_updating(service) and not is_update_paused(service):
        errors = [error for error in errors if not _is_password_pending(error)]
    if invalid := [error for error in errors if _INVALID_REASONS & parse_task_error(error)]:
        level, message = Level.ERROR, f"{len(invalid)} of its tasks lack credentials: {invalid[0]}"
    elif errors:
        level = Level.WARNING
        message = f"the credentials of {len(errors)} of its tasks are at risk: {errors[0]}"
    else:
        return []
    name = service.spec.Name
    command = suggest_ps_command(service.spec)
    return [FindingSubject("service", name).report(level, "credentials", message, command)]


def _is_password_pending(error: str) -> bool:
    """Return whether a database only awaits its password, as a standby does until a switchover."""
    reasons = parse_task_error(error)
    return TaskReason.PASSWORD_NOT_SET in reasons and TaskReason.PASSWORD_REFUSED not in reasons
