"""Return a service whose task has failed after a rotation to the versions that worked.

Only this service goes back. The secret keeps its new version, and so do its other services.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.orchestrator.core.actions import UndoRotation
from manager.orchestrator.core.crash_loops import EARLY_EXIT_NS
from manager.orchestrator.core.database_passwords import changes_client_password
from manager.orchestrator.core.dirty import differs_beyond_versions
from manager.orchestrator.core.failures import died_with_node
from manager.orchestrator.core.immediate import has_rollback_status
from manager.orchestrator.core.readiness import has_only_started
from manager.orchestrator.core.reload_progress import get_ready_ns, has_reload_failed
from manager.orchestrator.core.spec_versions import (
    get_secondary_version,
    next_spec_version,
    replace_versions_in_rollout,
    with_version_ids,
)
from manager.orchestrator.core.update_progress import ROLLED_BACK_MESSAGE
from manager.orchestrator.core.updater import has_unfinished_update, is_update_paused
from manager.state.core.query import View
from manager.state.core.secret_references import (
    clear_version_ids,
    list_secret_and_config_ids,
    replace_version_ids,
)
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.revisions import ROLLBACK_AUTHOR, record_revision
from manager.state.queries.rollouts import active_rollout, is_latest_update
from manager.state.queries.secret_versions import get_original_name, list_stored_versions
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.queries.targets import is_target
from skep.api.behavior_changes.v0_6 import FAILED_ROTATIONS
from skep.api.labels.tasks import has_same_tasks
from skep.api.reasons.tasks import TaskReason
from skep.api.types.deploys.contents import Cause
from skep.api.types.services import UpdateState, UpdateStatus
from skep.api.types.tasks import TaskState
from skep.process.times import to_api_time


def find_working_versions(
    view: View, service: Service, stable: Service | None, tasks: Sequence[Task]
) -> dict[str, str]:
    """Map each rotated version with which a task has failed to the version that worked last.

    Each working version is older than the rotated one, so a series of undos ends.
    stable:  during a rollout, the service with its stable spec, whose tasks then decide.
    """
    version = stable or service
    template = version.spec.TaskTemplate
    ids = list_secret_and_config_ids(template)
    if not ids or service.job is not None:
        return {}
    failed = [task for task in tasks if has_own_failure(task) and is_try_of(version, task)]
    if not failed or keeps_old_behavior(view, service.spec, FAILED_ROTATIONS):
        return {}
    if stable is None and _is_judged(view, service):
        return {}
    must_have_run = stable is not None or has_unfinished_update(service)
    worked = _list_working_ids(version, tasks, max(map(_get_failure_ns, failed)), must_have_run)
    working_versions = {
        new.id: old.id
        for new in list_stored_versions(view, ids)
        for old in list_stored_versions(view, worked)
        if _is_rotation(old, new)
    }
    # A database may already have replaced its password. The command then undoes all services.
    is_password = changes_client_password(
        view, service, replace_version_ids(template, working_versions), template
    )
    return {} if is_password else working_versions


def _is_judged(view: View, service: Service) -> bool:
    """Return whether a rolling update has paused or completed with a service's present versions.

    Its verdict stands. A rollout's end is no verdict, since it may precede that of a rotation.
    """
    status, rollout = service.update_status, view.rollouts.get(service.id)
    is_complete = status is not None and status.State == UpdateState.COMPLETED
    is_rollout = rollout is not None and is_latest_update(service, rollout)
    return is_update_paused(service) or (is_complete and not is_rollout)


def is_try_of(version: Service, task: Task) -> bool:
    """Return whether a task tries a spec, which a rollback may have given a new version number."""
    is_kept = task.desired_state <= TaskState.RUNNING and task.spec == version.spec.TaskTemplate
    return task.spec_version == version.spec_version or (is_kept and not task.running_ns)


def has_own_failure(task: Task) -> bool:
    """Return whether a task has ended by itself, or its last reload has failed.

    A fault of its node says nothing about its secrets. An update judges that as it always does.
    """
    if task.reload is not None and task.reload.failed_ns > 0:
        return True
    has_ended = task.status.State in (TaskState.COMPLETE, TaskState.FAILED, TaskState.REJECTED)
    return has_ended and not has_node_fault(task)


def has_node_fault(task: Task) -> bool:
    """Return whether a task has died with its node, or for a full disk."""
    return died_with_node(task) or TaskReason.DISK_FULL in task.reasons


def has_worked(task: Task, now_ns: int) -> bool:
    """Return whether a task has answered, or has outlasted an early exit without a known fault."""
    report = task.status.Readiness
    if not task.running_ns or (report is not None and report.has_fault):
        return False
    has_answered = report is not None and is_target(task) and not has_only_started(task)
    return has_answered or (task.ended_ns or now_ns) - task.running_ns >= EARLY_EXIT_NS


def list_working_ids(task: Task, now_ns: int) -> list[str]:
    """Return the secrets and configs with which a task has last worked; [] if it never has."""
    reload = task.reload
    if reload is not None and (reload.failed_ns or not reload.healthy_ns):
        return reload.working_ids
    if reload is not None and has_own_failure(task) and has_reload_failed(task, EARLY_EXIT_NS):
        return reload.working_ids
    return list_secret_and_config_ids(task.spec) if has_worked(task, now_ns) else []


def _list_working_ids(
    version: Service, tasks: Sequence[Task], now_ns: int, must_have_run: bool
) -> list[str]:
    """Return the secrets and configs that worked before those of `version`; [] if none is suspect.

    must_have_run:  if no task has worked with this code, the code itself is the suspect.
    """
    template = version.spec.TaskTemplate
    worked = sorted((task for task in tasks if list_working_ids(task, now_ns)), key=get_ready_ns)
    if worked:
        code = clear_version_ids(template)
        same_code = [task for task in worked if clear_version_ids(task.spec) == code]
        # A rotation that has succeeded stays, since the older value may have leaked.
        has_succeeded = list_working_ids(worked[-1], now_ns) == list_secret_and_config_ids(template)
        if has_succeeded or (must_have_run and not same_code):
            return []
        return list_working_ids((same_code or worked)[-1], now_ns)
    previous = version.previous_spec  # the cluster may keep no history of tasks
    if previous is None or differs_beyond_versions(version.spec, previous):
        return []
    return list_secret_and_config_ids(previous.TaskTemplate)


def _get_failure_ns(task: Task) -> int:
    return task.ended_ns or (task.reload.failed_ns if task.reload else 0)


def _is_rotation(old: Secret | Config, new: Secret | Config) -> bool:
    """Return whether `new` has followed `old` by a rotation. A deploy undoes its own versions."""
    if type(old) is not type(new) or get_original_name(old) != get_original_name(new):
        return False
    if not new.records or new.records[-1].cause is Cause.STACK_DEPLOY:
        return False
    return not old.records or old.records[-1].number < new.records[-1].number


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
