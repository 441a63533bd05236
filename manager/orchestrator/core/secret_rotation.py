"""Replace or reload tasks that use an outdated secret or config, in rollouts and in jobs.

For other services, the rolling updater does this.
"""

from __future__ import annotations

from itertools import chain

from manager.orchestrator.core.actions import UndoRotation
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.dirty import has_older_versions, is_stale
from manager.orchestrator.core.draft import ServiceDraft, get_slot_key
from manager.orchestrator.core.failed_rotations import has_node_fault, has_own_failure, is_try_of
from manager.orchestrator.core.reload_planning import occupies_batch_slot, try_reload
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.update_progress import (
    are_unproven,
    describe_failure,
    get_running_update,
    has_failed_early,
)
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.state.objects.task import Task
from skep.api.types.services import FailureAction
from skep.api.types.tasks import TaskState


def rotate_rollout_tasks(draft: ServiceDraft) -> None:
    """Replace a rollout's tasks that use outdated secrets, keeping each on its own spec version.

    Each replacement starts first, and is compared with the tasks of its side. One stable task tries
    a new version first, so that a wrong value does not abort a sound release.
    """
    _stop_replaced_tasks(draft)
    for is_canary, slots in enumerate(draft.group_by_version()):
        is_tried = _is_tried(draft, slots, is_canary=bool(is_canary))
        is_done = _rotate_side(draft, slots, is_tried=is_tried)
        # A canary that waited without a valid password would fail the comparison of requests.
        if not (is_tried or is_done or draft.view.is_locked_out):
            return


def _stop_replaced_tasks(draft: ServiceDraft) -> None:
    monitor_ns = update_policy(draft.service.spec, is_rollback=False).monitor_ns
    for tasks in chain.from_iterable(draft.group_by_version()):
        runnable = [task for task in tasks if draft.is_runnable(task)]
        outdated = [task for task in runnable if _is_outdated(draft, task)]
        running = [t for t in runnable if t not in outdated and t.status.State is TaskState.RUNNING]
        if outdated and running and not are_unproven(draft, running, monitor_ns):
            for task in outdated:
                draft.set_desired_state(task, TaskState.SHUTDOWN)


def _is_tried(draft: ServiceDraft, slots: tuple[list[Task], ...], *, is_canary: bool) -> bool:
    """Return whether a task of one side serves with the side's secrets and configs."""
    omitted = draft.omitted
    if (omitted.canaries if is_canary else omitted.filled.keys()) - omitted.starting:
        return True
    for tasks in filter(None, slots):
        own = [*filter(draft.is_runnable, tasks)]
        slot = filter(draft.is_runnable, draft.slots()[get_slot_key(tasks[0])])
        is_settled = all(map(is_healthy, slot)) and not occupies_rotation_batch(draft, tasks)
        if own and is_settled and not any(_is_outdated(draft, task) for task in own):
            return True
    return False


def undo_failed_rotation(draft: ServiceDraft) -> bool:
    """Undo a failed rotation that no rolling update judges; return whether there was one.

    Such a rotation began during a rollout, which may have ended since. A canary task that fails
    with it fails the rollout instead, since the stable tasks have accepted the version.
    """
    version, working_versions = draft.view.stable or draft.service, draft.view.working_versions
    if not working_versions or (draft.view.stable is None and get_running_update(draft.service)):
        return False
    policy = update_policy(draft.service.spec, is_rollback=False)
    for tasks in draft.slots().values() if policy.action is not FailureAction.CONTINUE else ():
        tries = [task for task in tasks if is_try_of(version, task)]
        # The first attempt decides. If its node was at fault, its restart takes its place.
        deciding = {0, *(task.attempt + 1 for task in tries if has_node_fault(task))}
        tries = [task for task in tries if task.attempt in deciding]
        failed = [t for t in tries if has_failed_early(t, policy) and has_own_failure(t)]
        if failed:
            cause = describe_failure(failed[0])
            draft.add_action(UndoRotation(version.id, working_versions, cause))
            return True
    return False


def occupies_rotation_batch(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether a slot's rotated canary or stable task still counts toward parallelism."""
    if not tasks or (tasks[-1].reload is None and not tasks[-1].attempt):
        return False
    return occupies_batch_slot(draft, tasks, update_policy(draft.service.spec, is_rollback=False))


def _rotate_side(draft: ServiceDraft, slots: tuple[list[Task], ...], *, is_tried: bool) -> bool:
    """Rotate the canary tasks or the stable tasks; return whether none is left to rotate."""
    policy = update_policy(draft.service.spec, is_rollback=False)
    busy_count = 0
    waiting: list[Task] = []
    for tasks in slots:
        runnable = [task for task in tasks if draft.is_runnable(task)]
        outdated = [task for task in runnable if _is_outdated(draft, task)]
        if not outdated:
            busy_count += occupies_rotation_batch(draft, tasks)
        elif len(outdated) < len(runnable) or _has_replacement_exited(draft, tasks[-1]):
            busy_count += 1
        else:
            waiting.append(outdated[0])
    parallelism = policy.parallelism if is_tried else 1
    batch = waiting[: max(parallelism - busy_count, 0)] if parallelism else waiting
    for task in () if draft.view.waits_for_update else batch:
        version = draft.service_for(task)
        if not try_reload(draft, [task], version):
            draft.create(draft.target_state, slot=task.slot, version=version, is_replacement=True)
    return not waiting and not busy_count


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
