"""The tasks that mount an operation's data: which ones to stop, and whether they run again."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from msgspec import Struct

from manager.orchestrator.claims.core.consumers import State, list_claim_services, list_task_claims
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.groups.core.rule import explain_member_wait
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.replication import is_group_task
from manager.state.queries.rollouts import active_rollout, is_halted
from manager.state.queries.targets import is_live_task, is_target
from skep.api.reasons.tasks import TaskReason
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.nodes import NodeState
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

STABLE_NS: Final = 2 * SECOND_NS
"""How long a task must have run: without a health check, it counts as running until it exits."""
START_TIMEOUT_S: Final = 600.0
_MAX_FAILURES: Final = 4


class StartProgress(Struct, frozen=True):
    """Why the tasks do not all run yet; `reason` is "" once they do."""

    reason: str = ""
    has_failed: bool = False


def list_tasks(state: State, operation: VolumeOperation) -> list[Task]:
    """Return the tasks, past ones too, that mount data of the operation's claims; oldest first."""
    claims = filter(None, map(state.claims.get, operation.claim_ids))
    service_ids = {service.id for claim in claims for service in list_claim_services(state, claim)}
    tasks = [
        task
        for service_id in service_ids
        for task in (*state.tasks.by(service=service_id), *state.tasks.by(one_off=service_id))
        if any(claim.id in operation.claim_ids for claim in list_task_claims(state, task))
    ]
    return sorted(tasks, key=lambda task: (task.meta.created_ns, task.id))


def list_running_tasks(state: State, operation: VolumeOperation) -> list[Task]:
    """Return the tasks that may have the data open. A down node cannot report that one stops."""
    tasks = list_tasks(state, operation)
    return [task for task in tasks if is_live_task(task) and is_up(state.nodes.get(task.node_id))]


def explain_delayed_stop(state: State, operation: VolumeOperation) -> str:
    """Return why the tasks must not be stopped yet; "" if they may.

    A job that is stopped half-way, such as a migration, can leave its data broken. A rollout would
    take the stop for a failure of its canary.
    """
    for task in list_running_tasks(state, operation):
        if task.one_off is not None:
            return f"waits for a one-off task of {task.service_name} to end"
        if task.job_iteration is not None:
            return f"waits for the job {task.service_name} to end"
        if not operation.is_for_deploy and (rollout := active_rollout(state, task.service_id)):
            return _explain_rollout(task.service_name, rollout)
    return ""


def explain_needed_member(state: State, operation: VolumeOperation, now_ns: int) -> str:
    """Return why a move must not stop a member of a replication group yet; "" if it may."""
    is_move = operation.kind is VolumeOperationKind.MOVE
    tasks = [*filter(is_group_task, list_tasks(state, operation))] if is_move else []
    if len({task.slot_name for task in tasks}) > len({task.service_id for task in tasks}):
        return "it would stop two members of a replication group: give each its own volumes"
    return next(filter(None, (explain_member_wait(state, task, now_ns) for task in tasks)), "")


def _explain_rollout(name: str, rollout: Rollout) -> str:
    reason = f"waits for the rollout of {name} to end"
    if rollout.state is not RolloutState.PAUSED:
        return reason
    verb = "resume" if is_halted(rollout) else "promote"
    return (
        f"{reason}; it is paused until you run `skep rollout {verb} {name}` or "
        f"`skep rollout abort {name}`"
    )


def group_replicas(tasks: Iterable[Task]) -> dict[str, list[Task]]:
    """Return the tasks of each replica that should run, by the name of its slot."""
    slots: dict[str, list[Task]] = {}
    for task in tasks:
        is_replica = task.one_off is None and task.job_iteration is None
        if is_replica and task.desired_state < TaskState.REMOVE:
            slots.setdefault(task.slot_name, []).append(task)
    return slots


def is_stable(task: Task, now_ns: int) -> bool:
    """Return whether a task is healthy, and has not only just started."""
    return is_target(task) and now_ns - task.running_ns >= STABLE_NS


def list_broken_slots(state: State, operation: VolumeOperation, now_ns: int) -> list[str]:
    """Return the replicas that are known not to work. A start or a single crash is no proof."""
    return [
        name
        for name, tasks in group_replicas(list_tasks(state, operation)).items()
        if not any(is_stable(task, now_ns) for task in tasks)
        and (is_finished(tasks[-1], now_ns) or _keeps_failing(tasks))
    ]


def explain_trials(state: State, operation: VolumeOperation) -> str:
    """Return a reason to wait while a trial, which gives way, has data on the target node."""
    others = () if operation.trial else state.unfiltered.volume_operations.scan()
    has_trial = any(
        other.trial and other.cleanups and other.target_node_id == operation.target_node_id
        for other in others
    )
    return "waits for a trial restore to free the disk" if has_trial else ""


def _keeps_failing(tasks: list[Task]) -> bool:
    ended = [task for task in tasks if task.status.State > TaskState.RUNNING]
    failed = [t for t in ended[-2:] if t.status.State in (TaskState.FAILED, TaskState.REJECTED)]
    return len(failed) > 1 or (tasks[-1] not in ended and bool(tasks[-1].status.Err))


def assess_start(
    state: State, operation: VolumeOperation, now_ns: int, ignored_slots: Collection[str] = ()
) -> StartProgress:
    """Return whether each replica that mounts the data runs again, and is healthy."""
    waits = [
        _assess_slot(name, tasks, operation, now_ns)
        for name, tasks in sorted(group_replicas(list_tasks(state, operation)).items())
        if name not in ignored_slots
    ]
    worst = max(
        waits, key=lambda wait: (wait.has_failed, bool(wait.reason)), default=StartProgress()
    )
    target = state.nodes.get(operation.target_node_id)
    if waits and not worst.reason and target and target.status.State != NodeState.READY:
        worst = StartProgress(f"waits for a report from {target.display_name}")
    # An operation that waited for a lost node would block the recovery of its volumes.
    if worst.reason and (loss := _explain_lost_target(state, operation)):
        return StartProgress(loss, has_failed=True)
    return worst


def _explain_lost_target(state: State, operation: VolumeOperation) -> str:
    """Return the way out if the target node is down or was removed; "" otherwise."""
    target_id = operation.target_node_id
    if not target_id or is_up(node := state.nodes.get(target_id)):
        return ""
    if node is None:
        claims = filter(None, map(state.claims.get, operation.claim_ids))
        name = next((claim.hostname for claim in claims), target_id)
        loss = f"{name} was removed from the swarm:"
    else:
        name = node.display_name
        loss = f"{name} is down: bring it back, or"
    if operation.kind is not VolumeOperationKind.MOVE:
        return f"{loss} use `skep node recover {name}`"
    source_name = get_node_name(state, operation.source_node_id)
    return (
        f"{loss} go back to the data on {source_name} with `skep node recover {name} --from-copies`"
    )


def _assess_slot(
    name: str, tasks: list[Task], operation: VolumeOperation, now_ns: int
) -> StartProgress:
    last = tasks[-1]
    failed = [
        task
        for task in tasks
        if task.ended_ns > operation.stopped_ns
        and task.meta.created_ns >= operation.stopped_ns
        and task.status.State in (TaskState.FAILED, TaskState.REJECTED)
    ]
    if any(is_stable(task, now_ns) for task in tasks):
        return StartProgress()
    if is_finished(last, now_ns) and last not in failed and last.ended_ns < operation.stopped_ns:
        return StartProgress()
    if failed:
        has_failed = len(failed) >= _MAX_FAILURES or is_finished(last, now_ns)
        reason = f"{name} has failed: {failed[-1].status.Err}"
        # A rollback deletes a task that is not restarted, and with it the log.
        if len(failed) >= _MAX_FAILURES and failed[-1].status.State is TaskState.FAILED:
            reason += f" (see `skep service logs --tail 20 {failed[-1].id}`)"
        return StartProgress(reason, has_failed)
    if last.status.State is TaskState.COMPLETE:
        return StartProgress("" if is_finished(last, now_ns) else f"{name} has exited")
    if (error := last.status.Err) and TaskReason.WAITS not in last.reasons:
        return StartProgress(f"{name} waits: {error}")
    return StartProgress(f"{name} {error or 'starts'}")
