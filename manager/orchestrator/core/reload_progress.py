"""The progress of a reload, which switches a running task to new secret and config versions.

    requested ──► notified ──► healthy
        │            │            │
        └────────────┴────────────┴──► failed: the node cannot switch the files,
                                               or the task becomes unhealthy or exits

The request updates the task's spec immediately. Status reports from the node drive the later steps.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.objects.task import Task, TaskReload
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskSpec, TaskState


def request_reload(
    task: Task, spec: TaskSpec, spec_version: int, now_ns: int, working_ids: Sequence[str] = ()
) -> Task:
    """Return a task with the new spec, and a request to reload its secrets and configs."""
    reload = TaskReload(
        number=get_reload_number(task) + 1,
        requested_ns=now_ns,
        notified_ids=list_notified_ids(task),
        working_ids=[*working_ids],
    )
    return replace(task, spec=spec, spec_version=spec_version, reload=reload)


def record_progress(task: Task, now_ns: int) -> Task:
    """Return a task whose reload reflects the status that its node has just reported."""
    reload, report = task.reload, task.status.Reload
    if reload is None:
        return task
    if report is not None and report.Number == reload.number and not report.Err:
        reload = replace(reload, notified_ids=list_secret_and_config_ids(task.spec))
        if report.IsHealthy and not reload.healthy_ns:
            reload = replace(reload, healthy_ns=now_ns)
    if not reload.failed_ns and (
        TaskReason.FAILS_HEALTH_CHECK in task.reasons or get_reload_error(task)
    ):
        reload = replace(reload, failed_ns=now_ns)
    return task if reload == task.reload else replace(task, reload=reload)


def get_reload_number(task: Task) -> int:
    """Return the number of a task's last reload; 0 if it has had none."""
    return 0 if task.reload is None else task.reload.number


def list_notified_ids(task: Task) -> list[str]:
    """Return the secret and config ids that a task received at startup or in its last reload."""
    return (
        list_secret_and_config_ids(task.spec) if task.reload is None else task.reload.notified_ids
    )


def get_reload_error(task: Task) -> str:
    """Return the error that the node reported for a task's last reload; "" if there is none."""
    report = task.status.Reload
    if report is None or not report.Err or report.Number != get_reload_number(task):
        return ""
    return f"cannot switch to the new secrets and configs: {report.Err}"


def is_reloading(task: Task) -> bool:
    """Return whether a running task's reload is still in progress."""
    reload = task.reload
    has_result = reload is None or bool(reload.healthy_ns or reload.failed_ns)
    return not has_result and task.status.State is TaskState.RUNNING


def get_ready_ns(task: Task) -> int:
    """Return when a task's last reload finished or, without a reload, when the task started.

    If the task ended first, return its end time. The update delay and monitor period begin then.
    """
    if task.reload is None:
        return task.running_ns or task.ended_ns
    return task.reload.healthy_ns or task.reload.failed_ns or task.ended_ns


def has_reload_failed(task: Task, monitor_ns: int) -> bool:
    """Return whether a task failed during its last reload, or within `monitor_ns` after it.

    A failure caused by a node restart is ignored, since the new version is not at fault.
    """
    if task.reload is None or TaskReason.NODE_RESTARTED in task.reasons:
        return False
    failed_ns = task.reload.failed_ns or task.ended_ns
    return bool(failed_ns) and failed_ns - get_ready_ns(task) <= monitor_ns
