"""Plan reloads in the batches in which the orchestrator would replace tasks."""

from __future__ import annotations

from manager.orchestrator.core.defaults import UpdateSettings
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.reload_eligibility import may_reload
from manager.orchestrator.core.reload_progress import get_ready_ns, has_reload_failed, is_reloading
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.labels.change_mode import is_reloadable
from skep.api.types.tasks import TaskState


def try_reload(draft: ServiceDraft, tasks: list[Task], version: Service) -> bool:
    """Plan the reload of a slot's outdated task; return False if the slot needs a new task.

    version:  the version of the service that the slot should run.
    """
    if len(tasks) != 1 or not draft.view.may_store_reloads:
        return False
    (task,) = tasks
    is_same_side = draft.service_for(task) is version
    if not is_same_side or not may_reload(version, task, draft.nodes.get(task.node_id)):
        return False
    draft.reload(task, version)
    return True


def holds_batch(draft: ServiceDraft, tasks: list[Task], policy: UpdateSettings) -> bool:
    """Return whether an up-to-date slot keeps its place in a batch of reloads during a rollout.

    A rollout has no failure action for rotations. Instead, a slot whose task has failed keeps its
    place until the replacement has run for `--update-monitor`.
    """
    if not tasks or not is_reloadable(tasks[-1].service_labels):
        return False
    task = tasks[-1]
    if task.node_id and not is_up(draft.nodes.get(task.node_id)):
        return False
    if task.reload is not None:
        if is_reloading(task) or has_reload_failed(task, policy.monitor_ns):
            return task.status.State is not TaskState.SHUTDOWN
        until_ns = get_ready_ns(task) + policy.delay_ns
    elif task.attempt and task.status.State is TaskState.RUNNING:
        until_ns = task.running_ns + policy.monitor_ns
    else:
        return bool(task.attempt) and draft.is_runnable(task)
    if draft.now_ns < until_ns:
        draft.wake_at(until_ns)
    return draft.now_ns < until_ns
