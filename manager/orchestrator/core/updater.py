"""Rolling updates and rollbacks: replace outdated tasks, `--update-parallelism` slots at a time.

A slot is the position of one replica. `--update-order` decides whether the old task stops first or
the new task starts first; either way, the old task runs until the new one can start (handover.py).
A slot counts toward the parallelism while its new task starts, and then for `--update-delay`.
A task that ends within that delay or `--update-monitor` is a failure, which can trigger
`--update-failure-action`. A task that only needs new secrets may be reloaded instead, and then
counts as its own replacement.

All progress is derived from the tasks. An update therefore continues under a new leader, and a
second update only changes which slots are dirty (outdated). A rollback is an update to the previous
spec that uses the rollback config.
"""

from __future__ import annotations

from heapq import nsmallest

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.actions import SetUpdateStatus
from manager.orchestrator.core.blocked_update import (
    explain_stranded,
    format_blocked_reason,
    format_member_wait,
    format_wait_reason,
    strip_status_reason,
)
from manager.orchestrator.core.completion import has_completed
from manager.orchestrator.core.defaults import UpdateSettings
from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft, slot_order
from manager.orchestrator.core.failover import may_serve_until_replaced
from manager.orchestrator.core.handover import (
    can_start,
    explain_wait,
    fall_back_to_stop_first,
    list_handovers,
    replace_stop_first,
)
from manager.orchestrator.core.immediate import is_rolling_back_immediately
from manager.orchestrator.core.omitted_slots import SlotKey
from manager.orchestrator.core.reload_planning import try_reload
from manager.orchestrator.core.restart import is_finished
from manager.orchestrator.core.update_progress import (
    UPDATING_STATES,
    UpdateProgress,
    are_unproven,
    get_running_update,
    handle_failures,
    measure_progress,
)
from manager.orchestrator.core.update_state import is_skipped_by_updates
from manager.orchestrator.drain.core import budget
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.orchestrator.groups.core.updates import update_members
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.replication import find_wait_to_stop
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.labels.table.services import MAX_UNAVAILABLE
from skep.api.reasons.updates import UpdateReason, parse_update_message
from skep.api.types.services import UpdateState, UpdateStatus
from skep.api.types.tasks import TaskState
from skep.process.times import from_api_time, to_api_time

PAUSED_STATES = (UpdateState.PAUSED, UpdateState.ROLLBACK_PAUSED)
_BUDGET_REASON = f"{MAX_UNAVAILABLE} allows no more unavailable tasks"


def advance_update(draft: ServiceDraft) -> None:
    """Start, advance or end a service's update."""
    status = draft.service.update_status
    if status is None:
        _cancel_on_order_change(draft)
    _include_next_slots(draft)
    _cancel_starting_replacements(draft)
    _stop_tasks_replaced_by_completed(draft)
    _fall_back_if_unschedulable(draft)
    slots = _classify_slots(draft)
    _stop_replaced_tasks(draft, slots)
    dirty_keys = [key for key, slot in slots.items() if slot.needs_replacement]
    # An aborted rollout is shown as `rollback_paused`, but is complete.
    if (
        status is None
        or status.CompletedAt
        or status.State not in (*UPDATING_STATES, *PAUSED_STATES)
    ):
        if not dirty_keys:
            return
        status = _start_update(draft)
    if status.State in PAUSED_STATES:
        return
    is_rollback = status.State == UpdateState.ROLLBACK_STARTED
    policy = draft.get_update_policy(is_rollback=is_rollback)
    progress = measure_progress(draft, policy, from_api_time(status.StartedAt or ""))
    dirty_count = len(dirty_keys) + len(draft.omitted.outdated)
    if handle_failures(draft, progress, dirty_count, policy, strip_status_reason(status)):
        return
    advance = _advance_batches if draft.group is None else _advance_by_role
    advance(draft, slots, progress, policy, status)


def _advance_batches(
    draft: ServiceDraft,
    slots: dict[SlotKey, _Slot],
    progress: UpdateProgress,
    policy: UpdateSettings,
    status: UpdateStatus,
) -> None:
    dirty_keys = [key for key, slot in slots.items() if slot.needs_replacement]
    reason = draft.view.blocked_update
    if dirty_keys and not _replace_batch(draft, slots, dirty_keys, progress, policy):
        reason = _BUDGET_REASON
    if dirty_keys:
        slots = _classify_slots(draft)  # reclassify to include the batch's new tasks
    is_done = not dirty_keys and not progress.busy
    if is_done and (stranded := explain_stranded(draft, from_api_time(status.StartedAt or ""))):
        reason, is_done = stranded, False
    suffix = format_blocked_reason(reason) if reason else _describe_wait(draft, slots)
    status = _report_reason(draft, status, suffix)
    if is_done:
        _complete_update(draft, progress, strip_status_reason(status))


def _advance_by_role(
    draft: ServiceDraft,
    slots: dict[SlotKey, _Slot],
    progress: UpdateProgress,
    policy: UpdateSettings,
    status: UpdateStatus,
) -> None:
    """Advance the update of a replication group, in which the roles decide the order."""
    outdated = {key: slot.dirty for key, slot in slots.items() if slot.needs_replacement}
    must_wait = update_members(draft, outdated, policy, from_api_time(status.StartedAt or ""))
    # Later steps find further waits, so use the stored ones. Storing them causes another pass.
    if wait := find_wait_to_stop(draft.service):
        suffix = format_member_wait(wait)
    else:
        suffix = _describe_wait(draft, _classify_slots(draft))
    status = _report_reason(draft, status, suffix)
    if not must_wait and not progress.busy:
        _complete_update(draft, progress, strip_status_reason(status))


def is_updating(service: Service) -> bool:
    """Return whether a service has an update, rollout or rollback that is running or paused."""
    status = service.update_status
    return service.job is None and status is not None and not status.CompletedAt


def is_update_paused(service: Service) -> bool:
    """Return whether a service's update, rollout or rollback is paused."""
    status = service.update_status
    return status is not None and is_updating(service) and status.State in PAUSED_STATES


def has_unfinished_update(service: Service) -> bool:
    """Return whether an update, other than a rollback, is in progress or paused."""
    status = service.update_status
    return status is not None and status.State in (UpdateState.UPDATING, UpdateState.PAUSED)


def _include_next_slots(draft: ServiceDraft) -> None:
    """Load the next batch of outdated slots into the draft, which holds only part of a service."""
    outdated = draft.omitted.outdated
    if outdated and not is_update_paused(draft.service):
        running = get_running_update(draft.service)
        policy = running.policy if running else draft.get_update_policy()
        draft.include(nsmallest(policy.parallelism, outdated) if policy.parallelism else outdated)


def _report_reason(draft: ServiceDraft, status: UpdateStatus, suffix: str) -> UpdateStatus:
    """Append a reason to the update's message, or remove an earlier one; return the status."""
    message = strip_status_reason(status).Message + suffix
    if message != status.Message:
        status = replace(status, Message=message)
        draft.add_action(SetUpdateStatus(draft.service.id, status))
    return status


def _describe_wait(draft: ServiceDraft, slots: dict[SlotKey, _Slot]) -> str:
    """Return a status message suffix that explains the wait if all replacements are blocked."""
    suffixes = []
    for key in sorted((key for key, s in slots.items() if s.dirty and s.clean), key=slot_order):
        old, new = slots[key].dirty[0], slots[key].clean[-1]
        if new.status.State >= TaskState.RUNNING or not budget.is_available(draft, old):
            continue
        if new.replaced_task_id and can_start(draft, old, new):
            max_stops = budget.count_update_stops(draft)
            is_blocked = max_stops is not None and max_stops <= 0
            suffixes.append(format_blocked_reason(_BUDGET_REASON) if is_blocked else "")
        else:
            reason = explain_wait(draft, new)
            suffixes.append(reason and format_wait_reason(new.slot_name, reason))
    return suffixes[0] if suffixes and all(suffixes) else ""


def _cancel_on_order_change(draft: ServiceDraft) -> None:
    """Cancel waiting replacements that were created under a different `--update-order`."""
    is_start_first = draft.get_update_policy().is_start_first
    if not any(t.replaced_task_id or is_refused_by_scheduler(t) for t in draft.tasks):
        return
    for slot in _classify_slots(draft).values():
        is_failover = any(may_serve_until_replaced(draft, task) for task in slot.dirty)
        for task in slot.clean if slot.dirty and not is_failover else ():
            is_stop_first = bool(task.replaced_task_id)
            is_waiting = is_stop_first or is_refused_by_scheduler(task)
            if is_waiting and is_stop_first is is_start_first and not task.drained_node_id:
                draft.set_desired_state(task, TaskState.SHUTDOWN)


def _cancel_starting_replacements(draft: ServiceDraft) -> None:
    """Cancel starting replacements while the update waits for a down node to reconnect."""
    if not draft.view.waits_for_down_node:
        return
    for slot in _classify_slots(draft).values():
        for task in slot.clean if _has_healthy_old_task(slot) else ():
            if task.desired_state is TaskState.RUNNING and task.status.State < TaskState.RUNNING:
                draft.set_desired_state(task, TaskState.SHUTDOWN)


def _fall_back_if_unschedulable(draft: ServiceDraft) -> None:
    """Fall back to stop-first if the new task cannot be scheduled while the old task is running.

    This does not apply if start-first was set explicitly.
    """
    running = get_running_update(draft.service)
    if running is None or not any(map(is_refused_by_scheduler, draft.tasks)):
        return
    status = draft.service.update_status
    is_rollback = status is not None and status.State == UpdateState.ROLLBACK_STARTED
    if not draft.get_update_policy(is_rollback=is_rollback).may_stop_first:
        return
    for slot in _classify_slots(draft).values():
        if slot.dirty and len(slot.clean) == 1 and not slot.clean[0].drained_node_id:
            fall_back_to_stop_first(draft, slot.dirty, slot.clean[0])


class _Slot(Struct, frozen=True):
    """The tasks of one slot.

    clean:  the runnable tasks that match the service's spec.
    dirty:  the runnable tasks that are outdated.
    last:   the newest task, which may have ended.
    """

    clean: list[Task]
    dirty: list[Task]
    last: Task
    needs_replacement: bool


def _classify_slots(draft: ServiceDraft) -> dict[SlotKey, _Slot]:
    slots = {}
    for key, tasks in draft.slots().items():
        if isinstance(key, str) and is_skipped_by_updates(draft.nodes.get(key)):
            continue
        runnable = [task for task in tasks if draft.is_runnable(task)]
        dirty = [task for task in runnable if _is_dirty(draft, task)]
        clean = [task for task in runnable if task not in dirty]
        last = tasks[-1]
        has_finished = not runnable and is_finished(last, draft.now_ns)
        is_due = bool(dirty and not clean) and not _has_replacement_failed(draft, last)
        needs_replacement = is_due or (has_finished and _is_dirty(draft, last))
        slots[key] = _Slot(clean, dirty, last, needs_replacement)
    return slots


def _has_replacement_failed(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a replacement could not be prepared, and may not be restarted."""
    return (
        bool(task.replaced_task_id)
        and task.spec_version == draft.service.spec_version
        and is_finished(task, draft.now_ns)
    )


def _is_dirty(draft: ServiceDraft, task: Task) -> bool:
    return needs_update(draft.service, task, draft.nodes.get(task.node_id))


def _stop_replaced_tasks(draft: ServiceDraft, slots: dict[SlotKey, _Slot]) -> None:
    """Stop old tasks whose replacements are running (`--update-order start-first`)."""
    outdated = [slot for slot in slots.values() if slot.dirty]
    replaced = [
        slot for slot in outdated if any(t.status.State is TaskState.RUNNING for t in slot.clean)
    ]
    are_last = replaced and len(replaced) == len(outdated) and not draft.omitted.outdated
    if are_last and _is_release_unproven(draft, slots):
        replaced.remove(max(replaced, key=_has_healthy_old_task))
    for slot in replaced:
        for task in slot.dirty:
            draft.set_desired_state(task, TaskState.SHUTDOWN)


def _is_release_unproven(draft: ServiceDraft, slots: dict[SlotKey, _Slot]) -> bool:
    """Return whether all new tasks have only just started, and so may yet exit at once."""
    running = [t for s in slots.values() for t in s.clean if t.status.State is TaskState.RUNNING]
    if draft.omitted.updated or is_rolling_back_immediately(draft.service):
        return False
    update = get_running_update(draft.service)
    monitor_ns = (update.policy if update else draft.get_update_policy()).monitor_ns
    return are_unproven(draft, running, monitor_ns)


def _stop_tasks_replaced_by_completed(draft: ServiceDraft) -> None:
    """Stop old tasks whose replacements have completed before they were seen running."""
    for *older, last in draft.slots().values():
        if older and has_completed(last) and not _is_dirty(draft, last):
            for task in filter(draft.is_runnable, older):
                draft.set_desired_state(task, TaskState.SHUTDOWN)


def _start_update(draft: ServiceDraft) -> UpdateStatus:
    status = UpdateStatus(
        State=UpdateState.UPDATING,
        StartedAt=to_api_time(draft.now_ns),
        Message="update in progress",
    )
    draft.add_action(SetUpdateStatus(draft.service.id, status))
    return status


def _replace_batch(
    draft: ServiceDraft,
    slots: dict[SlotKey, _Slot],
    dirty_keys: list[SlotKey],
    progress: UpdateProgress,
    policy: UpdateSettings,
) -> bool:
    """Update as many slots as the policy allows, starting with slots that have no running task.

    Returns False if the update is blocked solely by the service's disruption budget.
    """
    max_stops = None if policy.is_start_first else budget.count_update_stops(draft)
    if max_stops is not None:
        max_stops -= len(list_handovers(draft, draft.tasks))
    busy_count = progress.busy
    parallelism = 1 if _is_first_try(draft, slots, progress, policy) else policy.parallelism
    capacity = parallelism - progress.busy - progress.delayed
    ordered = sorted(
        dirty_keys, key=lambda key: (_has_healthy_old_task(slots[key]), slot_order(key))
    )
    for key in ordered if not policy.parallelism else ordered[: max(capacity, 0)]:
        slot = slots[key]
        if try_reload(draft, slot.dirty, draft.service):
            busy_count += 1
            continue
        if max_stops is not None and any(budget.is_available(draft, task) for task in slot.dirty):
            if max_stops <= 0:
                return busy_count > 0
            max_stops -= 1
        busy_count += 1
        if slot.dirty and not policy.is_start_first:
            replace_stop_first(draft, slot.dirty)
            continue
        draft.create(
            draft.target_state if slot.dirty else draft.initial_state(draft.slots()[key]),
            slot=slot.last.slot,
            node_id="" if slot.last.slot else slot.last.node_id,
            is_replacement=bool(slot.dirty),
        )
    return True


def _is_first_try(
    draft: ServiceDraft,
    slots: dict[SlotKey, _Slot],
    progress: UpdateProgress,
    policy: UpdateSettings,
) -> bool:
    """Return whether an update stops serving tasks for a spec that no task has run yet.

    A parallelism of 0 is exempt: its users may need it because two versions cannot run together.
    """
    if policy.is_start_first or not policy.parallelism or not draft.view.guards_stop_first:
        return False
    is_untried = progress.updated == progress.busy + len(progress.failed)
    is_serving = any(map(_has_healthy_old_task, slots.values())) or bool(draft.omitted.outdated)
    return is_untried and is_serving


def _has_healthy_old_task(slot: _Slot) -> bool:
    return any(map(is_healthy, slot.dirty))


def _complete_update(draft: ServiceDraft, progress: UpdateProgress, status: UpdateStatus) -> None:
    """Mark an update as completed once the monitor period of its last task has elapsed."""
    if draft.wait_until(progress.monitor_until_ns):
        return
    is_rollback = status.State == UpdateState.ROLLBACK_STARTED
    # The Docker CLI prints only this message, so it must include the cause of the rollback.
    has_failed = UpdateReason.ROLLING_BACK_FAILURE in parse_update_message(status.Message)
    reason = f": {status.Message}" if has_failed else ""
    completed_status = replace(
        status,
        State=UpdateState.ROLLBACK_COMPLETED if is_rollback else UpdateState.COMPLETED,
        CompletedAt=to_api_time(draft.now_ns),
        Message=f"rollback completed{reason}" if is_rollback else "update completed",
    )
    draft.add_action(SetUpdateStatus(draft.service.id, completed_status))
