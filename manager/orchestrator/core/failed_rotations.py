"""Return a service whose task has failed after a rotation to the versions that worked.

Only this service goes back. The secret keeps its new version, and so do its other services.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.orchestrator.core.actions import UndoRotation
from manager.orchestrator.core.crash_loops import EARLY_EXIT_NS
from manager.orchestrator.core.database_passwords import changes_client_password
from manager.orchestrator.core.dirty import differs_beyond_versions, has_older_versions
from manager.orchestrator.core.draft import get_slot_key, task_order
from manager.orchestrator.core.immediate import has_rollback_status
from manager.orchestrator.core.spec_versions import (
    get_secondary_version,
    next_spec_version,
    replace_versions_in_rollout,
    with_version_ids,
)
from manager.orchestrator.core.update_progress import ROLLED_BACK_MESSAGE, get_running_update
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids, replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.revisions import ROLLBACK_AUTHOR, record_revision
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.secret_versions import find_newest_versions
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.targets import is_target
from skep.api.behavior_changes.v0_6 import FAILED_ROTATIONS
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.contents import Cause
from skep.api.types.services import UpdateState, UpdateStatus
from skep.api.types.tasks import TaskSpec, TaskState
from skep.process.times import to_api_time


def find_working_versions(
    view: View, service: Service, stable: Service | None, tasks: Sequence[Task]
) -> dict[str, str]:
    """Map each rotated version with which a task has failed to the version that worked.

    The result holds only current versions as keys, so an undo that fails is not undone again.
    stable:  during a rollout, the service with its stable spec, whose tasks then decide.
    """
    version = stable or service
    ids = list_secret_and_config_ids(version.spec.TaskTemplate)
    if not ids or (stable is None and get_running_update(service) is None):
        return {}
    failed = [t for t in tasks if t.spec_version == version.spec_version and has_failed(t)]
    if not failed or keeps_old_behavior(view, service.spec, FAILED_ROTATIONS):
        return {}
    working = _find_working_spec(service, stable, tasks, max(failed, key=task_order))
    newest = {} if working is None else find_newest_versions(view, working)
    working_versions = {
        new.id: old_id
        for old_id, new in newest.items()
        if new.id in ids and _is_rotated(service, new)
    }
    template = version.spec.TaskTemplate
    # A database may already have replaced its password. The command then undoes all services.
    is_password = changes_client_password(
        view, replace_version_ids(template, working_versions), template
    )
    return {} if is_password else working_versions


def has_failed(task: Task) -> bool:
    """Return whether a task has ended by itself, or its last reload has failed."""
    has_ended = task.status.State in (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)
    return has_ended or (task.reload is not None and task.reload.failed_ns > 0)


def has_worked(task: Task) -> bool:
    """Return whether a task has run without an early exit, and no port is known to have a fault."""
    if not task.running_ns or (task.reload is not None and task.reload.failed_ns):
        return False
    if has_failed(task):
        return task.ended_ns - task.running_ns >= EARLY_EXIT_NS
    return task.status.Readiness is None or not task.status.Readiness.has_fault


def _find_working_spec(
    service: Service, stable: Service | None, tasks: Sequence[Task], failed: Task
) -> TaskSpec | None:
    """Return the spec that the failed task has replaced, if only its secrets or configs differ."""
    version = stable or service
    for task in sorted(filter(is_target, tasks), key=task_order):
        if has_older_versions(version, task) or (stable and has_older_versions(service, task)):
            return task.spec
    slot = [task for task in tasks if get_slot_key(task) == get_slot_key(failed)]
    # A slot of a replicated service also holds a canary task, which is stopped for nothing.
    worked = (
        [] if stable and failed.slot else [t for t in slot if t is not failed and has_worked(t)]
    )
    if worked and has_older_versions(version, last := max(worked, key=task_order)):
        return last.spec
    # A reload has overwritten the task's spec, or the cluster keeps no history of tasks.
    previous = service.previous_spec
    if stable or previous is None or differs_beyond_versions(service.spec, previous):
        return None
    return previous.TaskTemplate


def _is_rotated(service: Service, version: Secret | Config) -> bool:
    """Return whether a version is current by a rotation. A deploy undoes its own versions."""
    cause = version.records[-1].cause if version.records else Cause.UNKNOWN
    if cause is Cause.ROLLBACK:
        return not has_rollback_status(service)
    return cause is not Cause.STACK_DEPLOY


def undo_rotation(tx: Transaction, service: Service, action: UndoRotation) -> None:
    """Give a service its working versions. A rollout or an update of another change continues."""
    ids = action.working_versions
    if not all(id_ in tx.secrets or id_ in tx.configs for id_ in ids.values()):
        return  # a removal is newer than the plan; the next plan finds no working version
    if rollout := active_rollout(tx, service.id):
        replace_versions_in_rollout(tx, service, rollout, ids)
        return
    spec, spec_version = with_version_ids(service.spec, ids), next_spec_version(service)
    previous = service.previous_spec and with_version_ids(service.previous_spec, ids)
    status = UpdateStatus(
        State=UpdateState.ROLLBACK_STARTED,
        StartedAt=to_api_time(tx.now_ns),
        Message=f"{ROLLED_BACK_MESSAGE} {action.cause}",
    )
    if previous is None or has_same_tasks(previous, spec) or has_rollback_status(service):
        previous = None
    else:
        status = replace(status, State=UpdateState.UPDATING, Message="update in progress")
    undone = replace(
        service,
        spec=spec,
        spec_version=spec_version,
        previous_spec=previous,
        previous_spec_version=get_secondary_version(spec_version),
        update_status=status,
    )
    record_revision(tx, service, tx.services.update(undone), ROLLBACK_AUTHOR)
