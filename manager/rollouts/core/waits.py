"""Name the one thing that a rollout waits for, and explain why its new tasks do not start.

The reason is read from the tasks and is not stored, so that it causes no event or notification.
"""

from __future__ import annotations

from manager.orchestrator.core.blocked_update import format_wait_reason
from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.machine import has_step_elapsed
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import describe_for_user
from manager.state.queries.task_groups import select_tasks
from skep.api.reasons.updates import RolloutReason
from skep.api.types.deploys.rollouts import RolloutProgress, RolloutWait
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

_WAITS = {
    RolloutReason.WAITING_FOR_REQUESTS: RolloutWait.REQUESTS,
    RolloutReason.WAITING_FOR_RELEASE: RolloutWait.RELEASE,
}


def describe_with_wait(view: View | Transaction, service: Service, rollout: Rollout) -> str:
    """Return a rollout's state as text, followed by the reason why a new task waits, if any."""
    return describe_for_user(view, service, rollout) + describe_wait(view, service, rollout)


def describe_wait(view: View | Transaction, service: Service, rollout: Rollout) -> str:
    """Return a message suffix if a step waits for a task, such as one that fits no node, or ""."""
    if rollout.state is not RolloutState.STARTING:
        return ""
    blocked = select_tasks(view, service.id, _is_blocked)
    if not blocked or not (canaries := split_canary_and_stable(view, service, blocked)[0]):
        return ""
    task = min(canaries, key=lambda task: (task.slot, task.node_id))
    return format_wait_reason(task.slot_name, sanitize_line(task.status.Err))


def describe_progress(
    view: View | Transaction, service: Service, rollout: Rollout, now_ns: int
) -> RolloutProgress:
    """Return the step of a rollout in progress, with its wait."""
    wait, message = _find_wait(rollout, now_ns)
    return RolloutProgress(
        Step=rollout.step + 1,
        StepCount=len(rollout.steps),
        Share=rollout.steps[rollout.step].share,
        WaitsFor=wait,
        Message=(rollout.reason or message) + describe_wait(view, service, rollout),
    )


def _find_wait(rollout: Rollout, now_ns: int) -> tuple[RolloutWait, str]:
    """Return a rollout's wait, and the words for it in case the rollout stores no reason."""
    if rollout.state is RolloutState.PAUSED:
        return RolloutWait.USER, "waits for a decision"
    if rollout.state is RolloutState.STARTING:
        return RolloutWait.TASKS, "waits for its new tasks to become ready"
    for reason in rollout.wait_reasons & _WAITS.keys():
        return _WAITS[reason], ""
    if rollout.reason or has_step_elapsed(rollout, now_ns):
        return RolloutWait.CHECKS, "waits for the result of its checks"
    if rollout.state is RolloutState.BAKING:
        return RolloutWait.BAKE, f"keeps its old tasks for {_format_span(rollout.bake_ns)}"
    return RolloutWait.TIME, f"lasts {_format_span(rollout.steps[rollout.step].hold_ns or 0)}"


def _format_span(span_ns: int) -> str:
    minutes, seconds = divmod(span_ns // SECOND_NS, 60)
    return f"{minutes} min" if minutes and not seconds else f"{span_ns // SECOND_NS} s"


def _is_blocked(task: Task) -> bool:
    return (
        bool(task.status.Err)
        and task.status.State < TaskState.READY
        and task.desired_state <= TaskState.RUNNING
    )
