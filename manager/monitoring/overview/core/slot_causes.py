"""Explain why a slot has no running task, and suggest the command to run next."""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.monitoring.overview.core.crashes import describe_error
from manager.orchestrator.claims.core.placement import find_serving_task
from manager.orchestrator.core.crash_loops import CRASH_LOOP_EXITS
from manager.orchestrator.core.restart import is_finished
from manager.reporting.finding import suggest_ps_command
from manager.stacks.progress.availability import is_exited_server
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_disconnected, is_up
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.reasons.tasks import TaskReason
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

SLOW_START_NS: Final = 5 * MINUTE_NS
"""A task that has not started after this time is reported as an error, even if it never failed."""
SLOW_START_MESSAGE: Final = "not started after five minutes"
DELAYED_START_NS: Final = 12 * SECOND_NS
"""Warn about a task that no node has accepted after this time. An image pull may take longer."""
_START_REASONS: Final = ("starting", "start-delayed", "slow-start")
# Task errors are plain text, so image errors are recognized by keyword.
_FAILED_STATES: Final = (TaskState.FAILED, TaskState.REJECTED, TaskState.COMPLETE)


class UnfilledSlotCause(Struct, frozen=True):
    """Why a slot has no running task; `log_task_id` is the task whose log may have details."""

    reason: str
    message: str
    level: Level = Level.ERROR
    log_task_id: str = ""
    is_unknown: bool = False


_DEPENDENCY_EXITED: Final = UnfilledSlotCause(
    "exited",
    "it has exited with 0, although other services need it; `restart: always` would restart it",
)


def suggest_command(service: Service, cause: UnfilledSlotCause) -> str:
    """Return the command that says more about a cause, or that removes it."""
    if cause.log_task_id and cause.reason not in _START_REASONS:
        return f"skep service logs --tail 20 {cause.log_task_id}"
    if cause is _DEPENDENCY_EXITED:
        return f"docker service update --force {service.spec.Name}"
    return "skep volume homes" if cause.reason == "volume" else suggest_ps_command(service.spec)


def explain_unfilled_slot(
    view: View, service: Service, tasks: list[Task], now_ns: int
) -> UnfilledSlotCause:
    """Return why a slot is unfilled, and mention any task that still serves on a down node."""
    cause = _find_cause(view, service, tasks, now_ns)
    if (serving := find_serving_task(view, tasks)) is None:
        return cause
    name = view.nodes.require(serving.node_id).display_name
    message = (
        f"{name} is down, so the state of {serving.slot_name} is unknown. It still gets traffic: "
        "start that node's daemon, or let it reach the managers"
    )
    if cause.reason in ("volume", "node-down"):
        return UnfilledSlotCause("node-down", message, Level.WARNING, is_unknown=True)
    return replace(cause, message=f"{message}; its replacement: {cause.message}")


def _find_cause(view: View, service: Service, tasks: list[Task], now_ns: int) -> UnfilledSlotCause:
    newest = max(tasks, key=lambda task: (task.meta.created_ns, task.attempt))
    waits_for_volume = TaskReason.WAITS_FOR_DATA in newest.reasons
    # A starting task waits for its data while a container outside the swarm can write to it.
    waits_on_node = waits_for_volume and newest.status.State is TaskState.STARTING
    if is_refused_by_scheduler(newest) or waits_on_node:
        return UnfilledSlotCause("volume" if waits_for_volume else "no-node", newest.status.Err)
    if is_exited_server(view, service, newest):
        return _DEPENDENCY_EXITED
    if is_finished(newest, now_ns):
        prefix = "not restarted" if service.job is None else "the job failed"
        cause = _describe_failure(newest, prefix, "exited")
        return cause if service.job is None else replace(cause, reason="job-failed")
    last_ended = max(
        (task for task in tasks if task.ended_ns), key=lambda task: task.ended_ns, default=None
    )
    is_looping = newest.consecutive_early_exits >= CRASH_LOOP_EXITS
    is_restart = newest.attempt > 0 or last_ended is newest
    if last_ended is not None and is_restart and last_ended.status.State in _FAILED_STATES:
        prefix, reason = ("crash loop", "crash-loop") if is_looping else ("restarting", "exited")
        return _describe_failure(last_ended, prefix, reason)
    if last_ended is None and is_looping:
        return UnfilledSlotCause("crash-loop", "crash loop; the task history keeps no ended task")
    return _describe_start(view, newest, now_ns)


def _describe_start(view: View, newest: Task, now_ns: int) -> UnfilledSlotCause:
    if newest.node_id and not is_up(view.nodes.get(newest.node_id)):
        return UnfilledSlotCause("node-down", "a task's node is down")
    if (node := view.nodes.get(newest.node_id)) is not None and is_disconnected(node):
        return UnfilledSlotCause(
            "node-disconnected", "a task's node has lost its connection to the leader"
        )
    if TaskReason.PULL_STALLED in newest.reasons:
        return UnfilledSlotCause("image", f"a task {newest.status.Err}")
    state = newest.status.Err or f"a task is {newest.status.State.value}"
    waited_ns = now_ns - max(newest.meta.created_ns, newest.start_ns)
    # A task stays in this state until its health check passes, whose output then has the cause.
    task_id = newest.id if newest.status.State is TaskState.STARTING else ""
    if waited_ns >= SLOW_START_NS:
        message = f"{SLOW_START_MESSAGE}: {state}"
        return UnfilledSlotCause("slow-start", message, log_task_id=task_id)
    is_due = TaskState.READY < newest.desired_state <= TaskState.COMPLETE
    if is_due and waited_ns >= DELAYED_START_NS and newest.status.State <= TaskState.ASSIGNED:
        if node is not None and newest.status.State is TaskState.ASSIGNED:
            state = f"{node.display_name} has not accepted a task: check its daemon"
        return UnfilledSlotCause("start-delayed", state, Level.WARNING)
    return UnfilledSlotCause("starting", state, Level.PROGRESS, task_id)


def _describe_failure(task: Task, prefix: str, reason: str) -> UnfilledSlotCause:
    error = describe_error(task.status.Err, task.spec) or "the container exited with 0"
    container = task.status.ContainerStatus
    if TaskReason.UNHEALTHY in task.reasons:
        return UnfilledSlotCause("unhealthy", f"{prefix}: {error}", log_task_id=task.id)
    if task.status.State is TaskState.REJECTED or container is None or not container.ContainerID:
        reason = "image" if TaskReason.IMAGE_UNAVAILABLE in task.reasons else "rejected"
        return UnfilledSlotCause(reason, f"a task cannot start: {error}")
    return UnfilledSlotCause(reason, f"{prefix}: {error}", log_task_id=task.id)
