"""Restart supervisor: replace tasks that have ended, and tasks whose node is unavailable.

An ended task is replaced according to its restart policy. A task is *displaced* when its node is
down, drained or removed, and is then replaced regardless of its policy. If no other node is
eligible, it stays assigned to the down node, where its container may still be running. Healthy
tasks leave a drained node gradually (drain/core/moves.py), and are displaced at the drain deadline.
If other nodes can still reach a down node, its tasks keep serving until replaced (failover.py).

A replacement is created immediately in the same slot (replica), so that it is scheduled and pulls
its image. It then waits in READY until `--restart-delay` has elapsed and the old task has stopped.
All restart counters are stored in the tasks.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.actions import SetWaitReason
from manager.orchestrator.core.crash_loops import EARLY_EXIT_NS, count_crashes
from manager.orchestrator.core.defaults import RestartSettings, restart_policy
from manager.orchestrator.core.disk_faults import is_abandoned, may_leave_faulty_disk
from manager.orchestrator.core.draft import ServiceDraft, get_slot_key
from manager.orchestrator.core.exclusive_jobs import is_open_attempt
from manager.orchestrator.core.failover import (
    has_claim,
    has_healthy_successor,
    may_serve_until_replaced,
)
from manager.orchestrator.core.move import is_move_in_progress
from manager.orchestrator.drain.core.lifecycle import (
    is_drain_replacement,
    may_stay_during_drain,
    waits_for_group,
)
from manager.state.core.service_spec import stop_grace_ns
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import (
    is_schedulable,
    is_temporarily_down,
    is_up,
    may_keep_tasks,
)
from skep.api.labels.stop_delay import get_max_drain_ns
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import PORT_TIMEOUT_LABEL, RestartCondition, TaskState
from skep.process.backoff import Backoff
from skep.process.times import MINUTE_NS, SECOND_NS, from_api_time

STOP_TIMEOUT_NS = MINUTE_NS
"""The minimum time that a replacement waits for an old task that does not stop."""

_STOP_MARGIN_NS = 30 * SECOND_NS
_ANCHOR_POLL_NS = 5 * SECOND_NS
_ATTEMPT_POLL_NS = SECOND_NS

MAX_RESTART_HISTORY = 1000
"""The maximum number of restart times kept for `--restart-window`.

With a window, a `--restart-max-attempts` above this number is never reached.
"""

TOLERATED_EARLY_EXITS = 3
"""Consecutive early exits after which the crash-loop backoff applies."""

_CRASH_BACKOFF = Backoff(initial_s=0.1, max_s=5.0)

_EXITED_STATES = (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)


def restart_tasks(draft: ServiceDraft) -> None:
    """Replace the ended and displaced tasks in every slot.

    In a rollout, a canary task is replaced by a canary task, and a stable task by a stable task.
    """
    for tasks in draft.slots().values():
        for group in split_slot(draft, tasks):
            _restart_slot(draft, group)


def split_slot(draft: ServiceDraft, tasks: list[Task]) -> list[list[Task]]:
    """Split a slot's tasks into groups that are restarted independently.

    Canary tasks, and tasks that wait for dependencies, cannot stand in for the other tasks.
    """
    if not draft.view.unmet_dependencies or draft.view.stable is not None:
        return draft.split_by_version(tasks)
    held = [task for task in tasks if draft.is_held(task.spec_version)]
    return [[task for task in tasks if task not in held], held]


def _restart_slot(draft: ServiceDraft, tasks: list[Task]) -> None:
    has_live_task = _is_moving(draft, tasks)
    for task in reversed(tasks):
        if not draft.is_runnable(task):
            continue
        if not _needs_replacement(draft, task):
            has_live_task = True
            continue
        if may_serve_until_replaced(draft, task) and not has_healthy_successor(draft, tasks):
            if task.id in draft.view.anchored_task_ids:
                # A task pinned to this node could not reach a replacement (anchors.py), so wait.
                draft.wake_at(draft.now_ns + _ANCHOR_POLL_NS)
            elif not has_live_task and not has_failover_failed(draft, task, tasks[-1]):
                reschedule(draft, task, TaskState.READY, task.id)
            has_live_task = True
            continue
        draft.set_desired_state(task, TaskState.SHUTDOWN)
        if not has_live_task:
            has_live_task = _replace(draft, task)


def has_failover_failed(draft: ServiceDraft, old: Task, last: Task) -> bool:
    """Return whether a replacement has ended since the node went down, and may not restart."""
    is_recent = last.meta.created_ns >= draft.nodes[old.node_id].meta.updated_ns
    return is_recent and is_finished(last, draft.now_ns)


def _is_moving(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether a slot is moving to another node while its old task keeps running."""
    runnable = [task for task in tasks if draft.is_runnable(task)]
    if any(is_drain_replacement(task, runnable, draft.nodes) for task in runnable):
        return True
    return is_move_in_progress(draft, runnable) and not any(
        _needs_replacement(draft, task) for task in runnable[:1]
    )


def _needs_replacement(draft: ServiceDraft, task: Task) -> bool:
    if draft.view.is_exclusive_job and _has_unknown_outcome(draft, task):
        return False
    if task.status.State > TaskState.RUNNING:
        may_be_replaced = draft.service.job is None or task.status.State is not TaskState.COMPLETE
        return may_be_replaced and not _ended_during_delay(draft, task)
    return _is_displaced(draft, task)


def _has_unknown_outcome(draft: ServiceDraft, task: Task) -> bool:
    if task.status.State is TaskState.ORPHANED:
        return task.desired_state is TaskState.COMPLETE
    return is_open_attempt(task) and not is_up(draft.nodes.get(task.node_id))


def _ended_during_delay(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task ended during its restart delay, which has not elapsed yet.

    Its replacement waits for the delay. Otherwise a task that fails to prepare would be replaced in
    a tight loop.
    """
    return task.desired_state is TaskState.READY and is_delayed(draft, task)


def is_delayed(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task's restart delay has not elapsed yet.

    A start time more than one delay in the future indicates clock skew, and is ignored.
    """
    delay_ns = max(
        restart_policy(task.spec).delay_ns, crash_backoff_ns(task.consecutive_early_exits)
    )
    if not draft.now_ns < task.start_ns <= draft.now_ns + delay_ns:
        return False
    draft.wake_at(task.start_ns)
    return True


def _replace(draft: ServiceDraft, task: Task) -> bool:
    """Create a replacement if the restart policy allows it; return whether one was created."""
    if task.status.State <= TaskState.RUNNING:
        reschedule(draft, task, TaskState.READY)
        return True
    if not may_restart(task, draft.now_ns) or not _has_node_for_replacement(draft, task):
        return False
    _restart(draft, task)
    return True


def start_waiting_tasks(draft: ServiceDraft) -> None:
    """Start tasks waiting in READY once their delay is over and the old task has stopped."""
    if draft.view.waits_for_attempt:  # it may belong to another slot, or to a removed service
        draft.wake_at(draft.now_ns + _ATTEMPT_POLL_NS)
    for tasks in draft.slots().values():
        for task in tasks:
            if task.desired_state is not TaskState.READY:
                continue
            if draft.is_held(task.spec_version):
                _record_wait_reason(draft, task)
            elif not _must_wait(draft, task, tasks):
                draft.set_desired_state(task, draft.target_state)


def _record_wait_reason(draft: ServiceDraft, task: Task) -> None:
    """Show the missing dependency in `docker service ps`, if nothing else delays the task."""
    reason = f"waits for {draft.view.unmet_dependencies}"
    has_new_reason = draft.view.unmet_dependencies and task.status.Err != reason
    if task.status.State is TaskState.READY and has_new_reason:
        draft.add_action(SetWaitReason(task.id, reason))


def is_finished(task: Task, now_ns: int) -> bool:
    """Return whether a task has exited, and its restart policy allows no replacement."""
    return task.status.State in _EXITED_STATES and not may_restart(task, now_ns)


def may_restart(task: Task, now_ns: int) -> bool:
    """Return whether an ended task's restart policy allows a replacement."""
    policy = restart_policy(task.spec)
    if policy.condition is RestartCondition.NONE:
        return False
    has_completed = task.status.State is TaskState.COMPLETE
    if has_completed and (
        policy.condition is RestartCondition.ON_FAILURE or task.job_iteration is not None
    ):
        return False
    if not policy.max_attempts:
        return True
    return _count_attempts(task, policy, now_ns) < policy.max_attempts


def _count_attempts(task: Task, policy: RestartSettings, now_ns: int) -> int:
    if not policy.window_ns:
        return task.attempt
    return sum(time_ns > now_ns - policy.window_ns for time_ns in task.restart_times_ns)


def _is_displaced(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task must move to another node. Tasks of global services never move."""
    if not task.slot or not task.node_id:
        return False
    node = draft.nodes.get(task.node_id)
    if may_leave_faulty_disk(draft, task) and draft.has_suitable_node:
        return True
    if may_keep_tasks(node) or may_stay_during_drain(task, node) or waits_for_group(task, node):
        return False
    if may_serve_until_replaced(draft, task) and _is_being_replaced(draft, task):
        return True
    return not (is_temporarily_down(node) and _stays_on_down_node(draft, task))


def _is_being_replaced(draft: ServiceDraft, task: Task) -> bool:
    slot = draft.slots()[get_slot_key(task)]
    return any(other.replaced_task_id == task.id and draft.is_runnable(other) for other in slot)


def _stays_on_down_node(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task stays on a down node because no other node is eligible."""
    return not draft.has_suitable_node and may_stay_on_down_node(task, draft.now_ns)


def may_stay_on_down_node(task: Task, now_ns: int) -> bool:
    """Return whether a task may stay assigned to a down node until the node reconnects.

    The restart policy must allow a replacement, in case the task has failed in the meantime.
    """
    failed_task = replace(task, status=replace(task.status, State=TaskState.FAILED))
    return task.status.State <= TaskState.RUNNING and may_restart(failed_task, now_ns)


def _has_node_for_replacement(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a replacement can be placed. A global task's node must be schedulable."""
    node = draft.nodes.get(task.node_id)
    return bool(task.slot) or (node is not None and is_schedulable(node))


def _restart(draft: ServiceDraft, task: Task) -> None:
    policy, version = restart_policy(task.spec), draft.get_restart_version(task)
    has_same_spec = task.spec_version == version.spec_version
    restart_times_ns = (
        [*task.restart_times_ns, draft.now_ns][-MAX_RESTART_HISTORY:] if has_same_spec else []
    )
    consecutive_early_exits = (
        task.consecutive_early_exits + 1 if has_same_spec and _exited_early(task) else 0
    )
    # Skip the restart delay: the task did not crash, and has already waited for its node.
    has_waited = TaskReason.NODE_RESTARTED in task.reasons and has_claim(draft, task)
    delay_ns = 0 if has_waited else policy.delay_ns
    draft.create(
        TaskState.READY,
        slot=task.slot,
        node_id="" if task.slot else task.node_id,
        version=version,
        start_ns=draft.now_ns + max(delay_ns, crash_backoff_ns(consecutive_early_exits)),
        attempt=task.attempt + 1 if has_same_spec else 0,
        restart_times_ns=restart_times_ns if policy.window_ns else [],
        consecutive_early_exits=consecutive_early_exits,
        crashes=count_crashes(task, version.spec.TaskTemplate, draft.now_ns),
        ending_task_id=task.ending_task_id if consecutive_early_exits else "",
        replaced_task_id=_get_replaced_task_id(draft, task),
        is_replacement=PORT_TIMEOUT_LABEL in task.service_labels and not task.running_ns,
    )


def _get_replaced_task_id(draft: ServiceDraft, task: Task) -> str:
    """Return the id of the old task that `task` was replacing, so the next attempt inherits it."""
    old = draft.find_replaced_task(task)
    if old is None and task.replaced_task_id:
        others = draft.slots()[get_slot_key(task)]
        old = next(
            (t for t in others if t.id != task.id and may_serve_until_replaced(draft, t)), None
        )
    return "" if old is None else old.id


def crash_backoff_ns(consecutive_early_exits: int) -> int:
    """Return the minimum restart delay after this many consecutive early exits.

    It only takes effect if `--restart-delay` is below the default. Without it, a task that crashes
    at startup would be restarted in a tight loop.
    """
    if consecutive_early_exits <= TOLERATED_EARLY_EXITS:
        return 0
    delay_s = _CRASH_BACKOFF.delay_s(consecutive_early_exits - TOLERATED_EARLY_EXITS, random=0)
    return int(delay_s * SECOND_NS)


def _exited_early(task: Task) -> bool:
    return not task.running_ns or task.ended_ns - task.running_ns < EARLY_EXIT_NS


def reschedule(
    draft: ServiceDraft,
    task: Task,
    desired: TaskState,
    replaced_task_id: str = "",
    version: Service | None = None,
) -> None:
    """Replace a task on another node immediately; this does not count as an attempt."""
    version = version or draft.get_restart_version(task)
    has_same_spec = task.spec_version == version.spec_version
    node = draft.nodes.get(task.node_id)
    is_drained = node is not None and node.drain is not None and node.drain.state.is_active
    draft.create(
        desired,
        slot=task.slot,
        version=version,
        drained_node_id=task.node_id if is_drained else "",
        attempt=task.attempt if has_same_spec else 0,
        restart_times_ns=task.restart_times_ns if has_same_spec else [],
        consecutive_early_exits=task.consecutive_early_exits if has_same_spec else 0,
        crashes=count_crashes(task, version.spec.TaskTemplate, draft.now_ns),
        replaced_task_id=replaced_task_id or _get_replaced_task_id(draft, task),
        is_replacement=bool(replaced_task_id) or PORT_TIMEOUT_LABEL in task.service_labels,
    )


def _must_wait(draft: ServiceDraft, task: Task, slot: list[Task]) -> bool:
    if is_delayed(draft, task) or draft.find_replaced_task(task):
        return True
    blockers = [
        other for other in slot if draft.is_blocking(other, task) and not is_abandoned(draft, other)
    ]
    if not blockers:
        return False
    if not task.node_id or not all(is_up(draft.nodes.get(other.node_id)) for other in blockers):
        return True  # no timeout until the task is assigned and the old task's node is up
    return draft.wait_until(max(_stop_deadline_ns(draft, other, task) for other in blockers))


def _stop_deadline_ns(draft: ServiceDraft, old: Task, new: Task) -> int:
    """Return the time until which a new task waits for an old one to stop.

    If both are on one node, the wait starts when the new task reaches the node.
    """
    since_ns = max(new.meta.created_ns, draft.get_stop_request_ns(old))
    if new.node_id == old.node_id:
        since_ns = max(since_ns, from_api_time(new.status.Timestamp))
    stop_ns = get_max_drain_ns(draft.service.spec) + stop_grace_ns(old.spec)
    return since_ns + max(STOP_TIMEOUT_NS, stop_ns + _STOP_MARGIN_NS)
