"""Tell how far a service's update has come, for the order of updates (dependencies.py).

A *new* task matches its service's spec, and an *old* task does not. Both are meant to run. The
tasks decide, since an update gets its status only after the orchestrator has seen the new spec.
"""

from __future__ import annotations

from typing import NamedTuple

from manager.orchestrator.core.database_passwords import lacks_password
from manager.orchestrator.core.dirty import get_side_key, is_stale
from manager.orchestrator.core.immediate import has_rollback_status
from manager.orchestrator.core.reload_progress import get_reload_error, is_reloading
from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_temporarily_down
from manager.state.queries.replication import (
    find_serving_primary,
    find_wait_to_stop,
    is_replication_group,
)
from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import active_rollout, awaits_capacity, is_halted
from manager.state.queries.secret_versions import find_newest_versions, get_current_since_ns
from manager.state.queries.targets import is_target
from manager.state.queries.task_groups import count_matching, group_tasks
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.labels.table.databases import DATABASE
from skep.api.types.nodes import NodeAvailability
from skep.api.types.services import UpdateState
from skep.api.types.tasks import Placement, TaskState


def is_rolling_back(service: Service) -> bool:
    """Return whether a service's rollback is running."""
    return _get_open_state(service) == UpdateState.ROLLBACK_STARTED


def is_skipped_by_updates(node: Node | None) -> bool:
    """Return whether a node is paused, down or draining, so that it keeps its global tasks."""
    return (
        is_temporarily_down(node)
        or is_moving_tasks(node)
        or (node is not None and node.spec.Availability == NodeAvailability.PAUSE)
    )


def get_change_ns(view: View | Transaction, service: Service) -> int:
    """Return when a service's tasks last got another spec. One command gives equal times."""
    revisions = revisions_of(view, service.id)
    return revisions[-1].meta.updated_ns if revisions else service.meta.created_ns


def is_changing(view: View | Transaction, service: Service) -> bool:
    """Return whether a service's update is due or unfinished. A job has runs instead."""
    if service.job is not None or service.is_removed:
        return False
    if rollout := active_rollout(view, service.id):
        return not awaits_capacity(rollout)
    if _get_open_state(service) or _awaits_password(view, service):
        return True
    is_due = service.update_status is None and service.previous_spec is not None
    return is_due and _has_old_tasks(view, service)


def is_unsettled(view: View | Transaction, service: Service) -> bool:
    """Return whether a service is changing, or its last update was a rollback."""
    return is_changing(view, service) or (service.job is None and has_rollback_status(service))


def has_undone(view: View | Transaction, service: Service, change_ns: int) -> bool:
    """Return whether a service has rolled back the change that it got at this time."""
    undone = revisions_of(view, service.id)[-2:-1] if has_rollback_status(service) else []
    # During a rollout, a rotation and its undo change the revisions in place.
    rejected = find_newest_versions(view, service.spec.TaskTemplate).values()
    times_ns = [*(r.meta.created_ns for r in undone), *map(get_current_since_ns, rejected)]
    return change_ns in times_ns


def is_stalled(view: View | Transaction, service: Service) -> bool:
    """Return whether a changing service may need a user to act before it goes on."""
    if (rollout := active_rollout(view, service.id)) and is_halted(rollout):
        return True
    wait, state = find_wait_to_stop(service), _get_open_state(service)
    return (
        state in (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
        or (wait is not None and wait.is_stuck)
        or (not state and _awaits_password(view, service))
        or count_matching(view, service.id, _lacks_node) > 0
    )


def count_ready_new_tasks(view: View | Transaction, service: Service) -> int:
    """Return how many new tasks serve. In a replication group, only the primary counts."""
    if is_replication_group(service.spec):
        primary = find_serving_primary(view, view.tasks.by(service=service.id))
        return int(primary is not None and _is_ready(primary) and _is_new(view, service, primary))
    groups = _group_by_state(view, service)
    return sum(len(g.task_ids) for g in groups if g.is_new and _is_ready(g.sample))


def has_begun(view: View | Transaction, service: Service) -> bool:
    """Return whether an update has started a new task, or stopped the last old task for one."""
    if count_matching(view, service.id, _has_run_with, service.spec_version):
        return True
    new = [group.sample for group in _group_by_state(view, service) if group.is_new]
    return any(task.desired_state is TaskState.RUNNING for task in new) or (
        any(task.replaced_task_id for task in new) and not _has_old_tasks(view, service)
    )


def _get_open_state(service: Service) -> str:
    status = service.update_status
    return "" if status is None or status.CompletedAt else status.State


def _awaits_password(view: View | Transaction, service: Service) -> bool:
    """Return whether a database runs, but none of its servers has accepted its password."""
    tasks = view.tasks.by(service=service.id) if DATABASE.is_set(service.spec.Labels) else ()
    return {lacks_password(task) for task in tasks if is_target(task)} == {True}


def _has_old_tasks(view: View | Transaction, service: Service) -> bool:
    old_ids = (id_ for g in _group_by_state(view, service) if not g.is_new for id_ in g.task_ids)
    return any(
        task.slot or not is_skipped_by_updates(view.nodes.get(task.node_id))
        for task in map(view.tasks.require, old_ids)
    )


class _TaskGroup(NamedTuple):
    """Tasks that are meant to run, and are equal in all that this module reads."""

    sample: Task
    task_ids: list[str]
    is_new: bool


def _group_by_state(view: View | Transaction, service: Service) -> list[_TaskGroup]:
    placement = service.spec.TaskTemplate.Placement
    with group_tasks(view, service.id, _get_state_key, placement) as groups:
        samples = [(view.tasks.require(ids[0]), [*ids]) for ids in groups.values()]
    return [_TaskGroup(task, ids, _is_new(view, service, task)) for task, ids in samples]


def _get_state_key(task: Task, placement: Placement | None) -> tuple[object, ...] | None:
    if task.desired_state > TaskState.RUNNING:
        return None
    flags = _is_ready(task), bool(task.replaced_task_id), bool(get_reload_error(task))
    return *get_side_key(task, placement), task.desired_state, *flags


def _is_new(view: View | Transaction, service: Service, task: Task) -> bool:
    return not is_stale(service, task, view.nodes.get(task.node_id))


def _is_ready(task: Task) -> bool:
    return is_target(task) and not is_reloading(task) and not lacks_password(task)


def _has_run_with(task: Task, spec_version: int) -> bool:
    return task.spec_version == spec_version and bool(task.running_ns)


def _lacks_node(task: Task) -> bool:
    return task.desired_state <= TaskState.RUNNING and is_refused_by_scheduler(task)
