"""Apply the orchestrator's planned actions, revalidating each one in the transaction."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import groupby
from operator import attrgetter
from typing import assert_never

from msgspec.structs import replace

from manager.allocator.core.tasks import allocate_task
from manager.orchestrator.claims.core.binding import adopt_slot, record_start
from manager.orchestrator.core.actions import (
    Action,
    CreateTask,
    DeleteService,
    DeleteTask,
    RecordGroup,
    RecordRelease,
    RejectTask,
    ReloadTask,
    RollBack,
    SetDesiredState,
    SetUpdateStatus,
    SetWaitReason,
    UndoRotation,
)
from manager.orchestrator.core.failed_rotations import list_working_ids, undo_rotation
from manager.orchestrator.core.kept_secrets import find_rollback_spec
from manager.orchestrator.core.kept_versions import explain_kept_version
from manager.orchestrator.core.new_task import with_wire_version
from manager.orchestrator.core.reload_progress import request_reload
from manager.orchestrator.core.spec_versions import keep_count, next_spec_version
from manager.orchestrator.core.started_releases import with_started_release
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskReload
from manager.state.queries.revisions import ROLLBACK_AUTHOR, delete_revisions, record_revision
from manager.state.queries.task_state import reject_task
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.guards import keep_guards
from skep.api.types.services import UpdateStatus
from skep.api.types.tasks import TaskState

_TEMPLATE_FIELDS = attrgetter(
    "service_id", "spec", "service_labels", "status", "networks", "endpoint"
)


def apply_actions(tx: Transaction, actions: Iterable[Action]) -> None:
    """Apply planned actions in order. Consecutive tasks from one template are prepared once."""
    for template, run in groupby(actions, _get_template_fields):
        if template is None:
            for action in run:
                apply_action(tx, action)
        else:
            _create_tasks(tx, [action.task for action in run if isinstance(action, CreateTask)])


def _get_template_fields(action: Action) -> object:
    """Return a key that groups new tasks with the same template; None for other actions."""
    return _TEMPLATE_FIELDS(action.task) if isinstance(action, CreateTask) else None


def apply_action(tx: Transaction, action: Action) -> None:
    """Apply a planned action, if it is still valid.

    A desired state never moves backwards; deleted tasks stay deleted; ended tasks are not rejected.
    """
    match action:
        case CreateTask(new_task):
            _create_tasks(tx, [new_task])
        case SetDesiredState(task_id, state):
            task = tx.tasks.get(task_id)
            if task is not None and task.desired_state < state:
                record_start(tx, tx.tasks.update(replace(task, desired_state=state)))
        case ReloadTask():
            _reload_task(tx, action)
        case RejectTask(task_id, reason):
            reject_task(tx, task_id, reason)
        case SetWaitReason(task_id, reason):
            task = tx.tasks.get(task_id)
            if task is not None and task.status.State is TaskState.READY:
                tx.tasks.update(replace(task, status=replace(task.status, Err=reason)))
        case DeleteTask(task_id):
            if task_id in tx.tasks:
                tx.tasks.remove(task_id)
        case _:
            _apply_service_action(tx, action)


def _create_tasks(tx: Transaction, tasks: list[Task]) -> None:
    """Create tasks that share a template. They start as PENDING if they need no addresses."""
    service, rows = tx.services.get(tasks[0].service_id), tx.tasks
    if service is None:
        return
    first = allocate_task(with_wire_version(tx, tasks[0]), service)
    for task in tasks:
        adopt_slot(tx, task)
        prepared = replace(
            task,
            service_labels=first.service_labels,
            status=first.status,
            networks=first.networks,
            endpoint=first.endpoint,
        )
        rows.create(prepared)


def _reload_task(tx: Transaction, action: ReloadTask) -> None:
    task = tx.tasks.get(action.task_id)
    if task is not None and task.status.State is TaskState.RUNNING:
        may_store = tx.schema >= FIELDS[TaskReload]["working_ids"]
        ids = list_working_ids(task, action.requested_ns) if may_store else []
        tx.tasks.update(
            request_reload(task, action.spec, action.spec_version, action.requested_ns, ids)
        )


def _roll_back(tx: Transaction, service: Service, status: UpdateStatus) -> None:
    assert service.previous_spec is not None, "a rollback is planned only with a previous spec"
    if explain_kept_version(tx, service, service.previous_spec):
        return  # a task has become healthy since the plan; the next plan pauses the update
    try:
        previous = keep_guards(service.spec, find_rollback_spec(tx, service))
    except InvalidSpec:
        return  # a guard is newer than the plan; the next plan pauses the update
    rolled_back = replace(
        service,
        spec=keep_count(service, previous),
        spec_version=service.previous_spec_version
        if previous == service.previous_spec
        else next_spec_version(service),
        registry_auth=service.previous_registry_auth,
        previous_spec=None,
        update_status=status,
    )
    record_revision(tx, service, tx.services.update(rolled_back), ROLLBACK_AUTHOR)


def _apply_service_action(
    tx: Transaction,
    action: DeleteService | SetUpdateStatus | RollBack | UndoRotation | RecordRelease | RecordGroup,
) -> None:
    service = tx.services.get(action.service_id)
    if service is None:
        return
    match action:
        case DeleteService():
            tx.services.remove(service.id)
            delete_revisions(tx, service.id)
        case SetUpdateStatus(_, status):
            tx.services.update(replace(service, update_status=status))
        case RecordRelease(_, release):
            tx.services.update(with_started_release(service, release))
        case RecordGroup(_, record):
            if tx.schema >= FIELDS[Service]["group"]:
                tx.services.update(replace(service, group=record))
        case RollBack(_, status):
            _roll_back(tx, service, status)
        case UndoRotation():
            undo_rotation(tx, service, action)
        case _:
            assert_never(action)
