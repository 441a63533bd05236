"""Replace or reload tasks that use an outdated secret or config, in rollouts and in jobs.

For other services, the rolling updater does this. A rollout's canary tasks and stable tasks are
rotated separately.
"""

from __future__ import annotations

from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dirty import has_older_versions, is_stale
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.reload_planning import occupies_batch_slot, try_reload
from manager.orchestrator.core.restart import is_finished
from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState


def rotate_rollout_tasks(draft: ServiceDraft) -> None:
    """Replace a rollout's tasks that use outdated secrets, keeping each on its own spec version.

    The replacement starts first, so that even an invalid secret does not interrupt traffic. Canary
    tasks and stable tasks are replaced in separate batches of `--update-parallelism`.
    """
    for slots in draft.group_by_version():
        _rotate_slots(draft, slots)


def occupies_rotation_batch(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether a slot's rotated canary or stable task still counts toward parallelism."""
    if not tasks or (tasks[-1].reload is None and not tasks[-1].attempt):
        return False
    return occupies_batch_slot(draft, tasks, update_policy(draft.service.spec, is_rollback=False))


def _rotate_slots(draft: ServiceDraft, slots: tuple[list[Task], ...]) -> None:
    policy = update_policy(draft.service.spec, is_rollback=False)
    busy_count = 0
    waiting: list[Task] = []
    for tasks in slots:
        runnable = [task for task in tasks if draft.is_runnable(task)]
        outdated = [task for task in runnable if _is_outdated(draft, task)]
        current = [task for task in runnable if task not in outdated]
        if not outdated:
            busy_count += occupies_rotation_batch(draft, tasks)
        elif any(task.status.State is TaskState.RUNNING for task in current):
            for task in outdated:
                draft.set_desired_state(task, TaskState.SHUTDOWN)
        elif current or _has_replacement_exited(draft, tasks[-1]):
            busy_count += 1
        elif not draft.view.waits_for_password:
            waiting.append(outdated[0])
    parallelism = policy.parallelism
    for task in waiting[: max(parallelism - busy_count, 0)] if parallelism else waiting:
        version = draft.service_for(task)
        if not try_reload(draft, [task], version):
            draft.create(draft.target_state, slot=task.slot, version=version, is_replacement=True)


def _is_outdated(draft: ServiceDraft, task: Task) -> bool:
    return is_stale(draft.service_for(task), task, draft.nodes.get(task.node_id))


def _has_replacement_exited(draft: ServiceDraft, newest: Task) -> bool:
    """Return whether the replacement task has ended, and will not be restarted."""
    return not _is_outdated(draft, newest) and is_finished(newest, draft.now_ns)


def rotate_job_tasks(draft: ServiceDraft) -> None:
    """Replace a job's outdated tasks that have not started yet, and let running tasks finish.

    If reloads are enabled, all running tasks reload at once, since a job has no update policy.
    """
    for task in draft.tasks:
        if task.desired_state is draft.target_state:
            try_reload(draft, [task], draft.service)
        elif task.desired_state is TaskState.READY and has_older_versions(draft.service, task):
            draft.set_desired_state(task, TaskState.SHUTDOWN)
            draft.create(
                TaskState.READY,
                slot=task.slot,
                node_id="" if task.slot else task.node_id,
                start_ns=task.start_ns,
                attempt=task.attempt,
                restart_times_ns=task.restart_times_ns,
                consecutive_early_exits=task.consecutive_early_exits,
            )
