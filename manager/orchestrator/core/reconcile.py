"""Reconcile one service: plan all changes that are due."""

from __future__ import annotations

from manager.orchestrator.core.actions import DeleteService, ReconcilePlan, RecordRelease
from manager.orchestrator.core.canaries import restore_global, roll_out, roll_out_global
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.duplicates import stop_duplicates
from manager.orchestrator.core.expiring_leases import replace_tasks_with_expiring_leases
from manager.orchestrator.core.global_ import add_global_tasks, stop_ineligible_tasks
from manager.orchestrator.core.handover import hand_over
from manager.orchestrator.core.jobs import (
    delete_unstarted_tasks,
    reconcile_global_job,
    reconcile_replicated_job,
    stop_old_runs,
)
from manager.orchestrator.core.rebalance import rebalance
from manager.orchestrator.core.replicated import remove_slot, scale
from manager.orchestrator.core.restart import restart_tasks, start_waiting_tasks
from manager.orchestrator.core.secret_rotation import (
    rotate_job_tasks,
    rotate_rollout_tasks,
    undo_failed_rotation,
)
from manager.orchestrator.core.stand_ins import start_stand_ins
from manager.orchestrator.core.updater import advance_update
from manager.orchestrator.core.view import NewId, ServiceView
from manager.orchestrator.drain.core.moves import move_drained_tasks
from manager.orchestrator.groups.core.group import get_planned_group, refresh_record
from manager.orchestrator.groups.core.scaling import scale_group
from manager.orchestrator.groups.core.stops import stop_members
from manager.state.queries.replication import has_group


def reconcile(view: ServiceView, now_ns: int, new_id: NewId) -> ReconcilePlan:
    """Return the plan that brings a service in line with its spec; empty if nothing is due.

    Idempotent: after the plan is applied, the result for the same time is empty, unless the plan
    rolled back to a previous spec that requires different tasks, or changed a group's record.
    """
    draft = ServiceDraft(view, now_ns, new_id)
    if view.service.is_removed:
        _remove_service(draft)
    elif not undo_failed_rotation(draft):
        _reconcile_tasks(draft)
    return draft.plan()


def _reconcile_tasks(draft: ServiceDraft) -> None:
    view, mode = draft.view, draft.service.spec.Mode
    if view.service.job is not None:
        stop_old_runs(draft)
    is_global = mode.Global is not None or mode.GlobalJob is not None
    if is_global:
        stop_ineligible_tasks(draft)
    if has_group(view.service):
        draft.group = refresh_record(get_planned_group(draft))
    restart_tasks(draft)
    stop_duplicates(draft)
    if view.waits_for_data:
        start_waiting_tasks(draft)  # those that restart an earlier spec
        return
    if is_global and view.rollout is not None and view.stable is not None:
        roll_out_global(draft, view.rollout, view.stable)
    elif view.aborted_ns:
        restore_global(draft, view.aborted_ns)
    else:
        _create_missing_tasks(draft)
        _replace_outdated_tasks(draft)
    _replace_healthy_tasks(draft)
    start_waiting_tasks(draft)
    if view.is_exclusive_job:
        delete_unstarted_tasks(draft)
    if view.started_release:
        draft.add_action(RecordRelease(view.service.id, view.started_release))


def _replace_healthy_tasks(draft: ServiceDraft) -> None:
    """Replace the tasks that must go for other reasons than their spec, and finish handovers."""
    if draft.service.job is None:
        replace_tasks_with_expiring_leases(draft)
        if draft.service.spec.Mode.Global is None:
            move_drained_tasks(draft)
            start_stand_ins(draft)
    if draft.group is None:
        hand_over(draft)
    else:
        stop_members(draft)


def _replace_outdated_tasks(draft: ServiceDraft) -> None:
    if draft.view.stable is not None:
        roll_out(draft)
        rotate_rollout_tasks(draft)
    elif draft.service.job is None:
        advance_update(draft)
        if draft.service.spec.Mode.Global is None and draft.group is None:
            rebalance(draft)
    else:
        rotate_job_tasks(draft)


def _create_missing_tasks(draft: ServiceDraft) -> None:
    """Create the tasks that the service's mode requires."""
    job, mode = draft.service.job, draft.service.spec.Mode
    if job is not None and job.is_waiting:
        return  # its first run is not due yet
    if mode.ReplicatedJob is not None:
        reconcile_replicated_job(draft)
    elif mode.GlobalJob is not None:
        reconcile_global_job(draft)
    elif mode.Global is not None:
        add_global_tasks(draft)
    elif draft.group is not None:
        scale_group(draft)
    else:
        scale(draft)


def _remove_service(draft: ServiceDraft) -> None:
    """Stop all tasks, then delete the service."""
    if not draft.tasks and draft.view.omitted is None:
        draft.add_action(DeleteService(draft.service.id))
    draft.include_batch(draft.omitted.filled)
    for tasks in draft.slots().values():
        remove_slot(draft, tasks)
