"""Replace a global service's tasks in batches of nodes, during a rollout or after its abort.

The caller chooses the version of the service (canary or stable) that each node should run. As in a
rolling update, no progress is stored: it is derived from the tasks.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from manager.orchestrator.core.defaults import UpdateSettings
from manager.orchestrator.core.dirty import is_stale
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.handover import fall_back_to_stop_first, replace_stop_first
from manager.orchestrator.core.new_task import NO_ENDPOINT
from manager.orchestrator.core.reload_planning import occupies_batch_slot, try_reload
from manager.orchestrator.core.restart import is_finished
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_PLACEMENT_POLL_NS: Final = SECOND_NS


class _NodeTasks(Struct, frozen=True):
    """The tasks of the service on one node.

    version:   the version of the service that the node should run.
    current:   the runnable tasks that match this version.
    outdated:  the other runnable tasks.
    finished:  the newest task, if it matches the version, has ended and will not be restarted.
    """

    node_id: str
    version: Service
    current: list[Task]
    outdated: list[Task]
    finished: Task | None


def replace_on_nodes(
    draft: ServiceDraft,
    desired_versions: Mapping[str, Service],
    policy: UpdateSettings,
    since_ns: int,
) -> None:
    """Bring each node to its desired version, starting with nodes that have no running task.

    since_ns: the start of the rollout attempt. Failures of earlier tasks are ignored.
    """
    nodes = [
        _classify_node_tasks(draft, node_id, version, since_ns)
        for node_id, version in desired_versions.items()
    ]
    busy_count = sum(_is_busy(draft, node, policy, since_ns) for node in nodes)
    # A failing version must not spread to more nodes, but must not block the other version.
    failing_versions = [
        node.version for node in nodes if _is_failing(draft, node, policy, since_ns)
    ]
    waiting = []
    for node in nodes:
        if node.current:
            _stop_replaced_tasks(draft, node)
        elif node.finished is None and node.outdated:
            waiting.append(node)
        elif node.finished is None:
            initial_state = draft.initial_state(draft.slots().get(node.node_id, []))
            draft.create(initial_state, node_id=node.node_id, version=node.version)
            busy_count += 1
    for node in sorted(waiting, key=_is_serving):
        failing_count = sum(version is node.version for version in failing_versions)
        if not policy.parallelism or busy_count + failing_count < policy.parallelism:
            _replace(draft, node, policy)
            busy_count += 1


def _classify_node_tasks(
    draft: ServiceDraft, node_id: str, version: Service, since_ns: int
) -> _NodeTasks:
    def is_current(task: Task) -> bool:
        return draft.service_for(task) is version and not is_stale(
            version, task, draft.nodes[node_id]
        )

    tasks = draft.slots().get(node_id, [])
    runnable = [task for task in tasks if draft.is_runnable(task)]
    current = [task for task in runnable if is_current(task)]
    outdated = [task for task in runnable if not is_current(task)]
    finished = None
    if tasks and not current and is_current(tasks[-1]) and is_finished(tasks[-1], draft.now_ns):
        is_canary = draft.view.stable is not None and version is draft.service
        if not is_canary or tasks[-1].ended_ns >= since_ns:  # retry after `rollout resume`
            finished = tasks[-1]
    return _NodeTasks(node_id, version, current, outdated, finished)


def _is_serving(node: _NodeTasks) -> bool:
    return any(task.status.State is TaskState.RUNNING for task in node.outdated)


def _is_busy(draft: ServiceDraft, node: _NodeTasks, policy: UpdateSettings, since_ns: int) -> bool:
    """Return whether a node's new task is still starting, or within `--update-delay`."""
    if any(task.reload is not None for task in node.current):
        return occupies_batch_slot(draft, node.current, policy)
    for task in node.current:
        is_canary = draft.view.stable is not None and node.version is draft.service
        if task.attempt or (task.meta.created_ns < since_ns and not is_canary):
            continue
        if task.status.State < TaskState.RUNNING:
            return not _is_unschedulable(draft, node, task)
        return draft.wait_until(task.running_ns + policy.delay_ns)
    return False


def _is_failing(
    draft: ServiceDraft, node: _NodeTasks, policy: UpdateSettings, since_ns: int
) -> bool:
    """Return whether a node's recent task is unschedulable, or has failed and not recovered."""
    if node.finished is not None:
        has_failed = node.finished.status.State is not TaskState.COMPLETE
        return has_failed and node.finished.meta.created_ns >= since_ns
    for task in node.current:
        if task.attempt and task.meta.created_ns >= since_ns:
            is_running = task.status.State is TaskState.RUNNING
            return not is_running or draft.wait_until(task.running_ns + policy.monitor_ns)
        if task.meta.created_ns >= since_ns and _is_unschedulable(draft, node, task):
            return True
    return False


def _is_unschedulable(draft: ServiceDraft, node: _NodeTasks, task: Task) -> bool:
    """Return whether the scheduler refuses a task although no other task blocks it."""
    is_only_task = not node.outdated and not any(
        map(draft.may_still_be_running, draft.slots()[node.node_id])
    )
    return (is_only_task or bool(draft.find_replaced_task(task))) and is_refused_by_scheduler(task)


def _stop_replaced_tasks(draft: ServiceDraft, node: _NodeTasks) -> None:
    """Stop the outdated tasks once the new task runs. Use stop-first if it does not fit."""
    if any(task.status.State is TaskState.RUNNING for task in node.current):
        for task in node.outdated:
            draft.set_desired_state(task, TaskState.SHUTDOWN)
    elif node.outdated and any(task.status.State <= TaskState.PENDING for task in node.current):
        fall_back_to_stop_first(draft, node.outdated, node.current[-1], node.version)
        # Poll, because a scheduling error does not change the task's state.
        draft.wake_at(draft.now_ns + _PLACEMENT_POLL_NS)


def _replace(draft: ServiceDraft, node: _NodeTasks, policy: UpdateSettings) -> None:
    if try_reload(draft, node.outdated, node.version):
        return
    if policy.is_start_first and not _has_host_port(node.version):
        draft.create(draft.target_state, node_id=node.node_id, version=node.version)
        draft.wake_at(draft.now_ns + _PLACEMENT_POLL_NS)
        return
    replace_stop_first(draft, node.outdated, version=node.version)


def _has_host_port(service: Service) -> bool:
    ports = (service.spec.EndpointSpec or NO_ENDPOINT).Ports
    return any(port.PublishMode == PublishMode.HOST and port.PublishedPort for port in ports)
