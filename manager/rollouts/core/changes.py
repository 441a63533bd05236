"""Start and end rollouts, changing specs, tasks and traffic atomically in one transaction.

A rollout runs stable (old) and canary (new) tasks. Its *share* is the canary weight in percent.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from msgspec.structs import replace

from manager.orchestrator.core.canaries import list_rollout_nodes
from manager.orchestrator.core.dirty import CanaryClassifier, differs_beyond_versions, is_dirty
from manager.orchestrator.core.kept_secrets import keeps_secrets, with_canary_secrets
from manager.orchestrator.core.reload_planning import is_reload
from manager.rollouts.analysis.core.smoke import stop_smoke_test
from manager.rollouts.core.history import with_result
from manager.rollouts.core.machine import Verdict, apply_analysis
from manager.rollouts.core.policy import RolloutPolicy, parse_rollout_policy
from manager.rollouts.notifications.core.queue import with_notification
from manager.scheduler.core.scopes import restrict_nodes
from manager.state.core.additions import KINDS
from manager.state.core.errors import NeedsNewerManagers
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import FULL_SHARE, Analysis, Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import list_mounts
from manager.state.queries.revisions import (
    ABORT_AUTHOR,
    get_revision,
    record_revision,
    revisions_of,
)
from manager.state.queries.rollouts import (
    active_rollout,
    describe,
    is_halted,
    service_at_revision,
    stable_service,
)
from manager.state.queries.secret_versions import describe_older_versions
from manager.state.queries.targets import is_target
from skep.api.behavior_changes.v0_3 import ROLLOUT_STATES
from skep.api.labels.backups import strip_backup_labels
from skep.api.labels.standby_copies import get_standby_labels
from skep.api.labels.table.rollouts import Strategy
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.nodes import NodeAvailability
from skep.api.types.services import ServiceSpec, UpdateState, UpdateStatus
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import to_api_time

# About 12,000 task updates fit in a Raft entry. The orchestrator stops any tasks beyond this limit.
_MAX_STOPS_PER_ENTRY = 5000


def record_service_change(
    tx: Transaction, before: Service, after: Service, author: str, *, skips_rollout: bool = False
) -> None:
    """Record a user's update in the service's revision history, and start or end a rollout."""
    policy = parse_rollout_policy(after.spec)
    if policy.strategy is not Strategy.ROLLING and tx.schema < KINDS[ROLLOUTS.kind]:
        raise NeedsNewerManagers(SERVICES.kind)
    rollout = active_rollout(tx, after.id)
    old_revisions = revisions_of(tx, after.id)
    record_revision(tx, before, after, author)
    if skips_rollout:  # an ordinary rolling update replaces the tasks instead
        if rollout is not None:
            supersede_rollout(tx, after, rollout)
        return
    revisions = revisions_of(tx, after.id)
    # A service of release 0.1.0 has no revisions, so its first one describes the old spec.
    if len(revisions) < 2 or (old_revisions and revisions[-1].number == old_revisions[-1].number):
        if rollout is not None:  # no new revision: the rollout continues
            _publish_update_status(tx, after, _update_analysis(tx, rollout, policy))
        return
    if rollout is None and (
        is_reload(before.spec, after.spec) or _changes_only_standby(before.spec, after.spec)
    ):
        return  # the tasks stay, so there are no new tasks to serve as canaries
    stable = revisions[-2].number if rollout is None else supersede_rollout(tx, after, rollout)
    if policy.strategy is not Strategy.ROLLING and stable:
        if rollout is not None and stable == rollout.stable and keeps_secrets(tx, after):
            _copy_rotation_to_stable(tx, before, after, stable)
        _start_rollout(tx, after, stable, revisions[-1].number)


def _changes_only_standby(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether an update changes the standby copies of volumes, and replaces no task."""
    before, after = ([*map(get_standby_labels, list_mounts(s.TaskTemplate))] for s in (old, new))
    stripped = (replace(s, TaskTemplate=strip_backup_labels(s.TaskTemplate)) for s in (old, new))
    return before != after and has_same_tasks(*stripped)


def _copy_rotation_to_stable(tx: Transaction, before: Service, after: Service, stable: int) -> None:
    """Copy the secrets that a superseded rollout has rotated into the stable revision.

    Otherwise aborting the next rollout would undo the rotation.
    """
    revision = get_revision(tx, after, stable)
    spec = with_canary_secrets(tx, before.spec, revision.spec)
    if spec != revision.spec and differs_beyond_versions(after.spec, spec):
        # Use a negative spec version, which cannot collide with the service's own spec versions.
        tx.revisions.update(replace(revision, spec=spec, spec_version=-after.spec_version))


def _update_analysis(tx: Transaction, rollout: Rollout, policy: RolloutPolicy) -> Rollout:
    """Update a rollout's checks from its service's current labels.

    The smoke test is kept, because the list of steps depends on it.
    """
    old_analysis, new_analysis = rollout.analysis, policy.analysis
    smoke = "" if old_analysis is None else old_analysis.smoke
    if new_analysis is not None:
        new_analysis = replace(new_analysis, smoke=smoke)
    elif old_analysis is not None and smoke:
        new_analysis = Analysis(smoke=smoke, interval_ns=old_analysis.interval_ns)
    if policy.strategy is Strategy.ROLLING or new_analysis == old_analysis:
        return rollout
    has_same_checks = (
        old_analysis is not None
        and new_analysis is not None
        and replace(new_analysis, max_failed_checks=old_analysis.max_failed_checks) == old_analysis
    )
    failed_checks = rollout.failed_checks if has_same_checks else {}
    return tx.rollouts.update(replace(rollout, analysis=new_analysis, failed_checks=failed_checks))


def supersede_rollout(tx: Transaction, service: Service, rollout: Rollout, cause: str = "") -> int:
    """End a rollout because its service was changed. `cause` says why it was changed back.

    Returns the stable revision for the next rollout: the canary revision if it was receiving all
    traffic, otherwise the old stable revision. Returns 0 if the service was reverted to its stable
    spec.
    """
    if has_same_tasks(service.spec, get_revision(tx, service, rollout.stable).spec):
        reason = sanitize_line(cause) or "the service was changed back"
        _end_rollout(tx, service, rollout, RolloutState.ABORTED, reason)
        _report_rollback_completed(tx, service.id)
        return 0
    has_all_traffic = rollout.share == FULL_SHARE
    state = RolloutState.COMPLETED if has_all_traffic else RolloutState.ABORTED
    _stop_discarded_tasks(tx, service, rollout, state)
    stop_smoke_test(tx, rollout)
    _save(tx, service, _mark_ended(tx, rollout, state, "another update replaced it"))
    return rollout.canary if has_all_traffic else rollout.stable


def skip_rollout(tx: Transaction, service: Service, rollout: Rollout) -> None:
    """End a rollout with all its tasks running; a rolling update then replaces the stable ones."""
    stop_smoke_test(tx, rollout)
    _save(tx, service, _mark_ended(tx, rollout, RolloutState.COMPLETED, "its steps were skipped"))
    tx.services.update(replace(service, update_status=None))


def _start_rollout(tx: Transaction, service: Service, stable: int, canary: int) -> None:
    policy = parse_rollout_policy(service.spec)
    is_global = service.spec.Mode.Global is not None
    rollout = Rollout(
        id=service.id,
        stable=stable,
        canary=canary,
        is_blue_green=policy.strategy is Strategy.BLUE_GREEN,
        is_global=is_global,
        is_single_node=is_global
        and len(list_rollout_nodes(service, restrict_nodes(tx, service, tx.nodes))) <= 1,
        steps=[*policy.steps],
        canaries=policy.canaries,
        bake_ns=policy.bake_ns,
        deadline_ns=policy.deadline_ns,
        pauses_on_failure=policy.pauses_on_failure,
        analysis=policy.analysis,
        since_ns=tx.now_ns,
        attempt_started_ns=tx.now_ns,
    )
    old = tx.rollouts.get(service.id)
    if old is not None:
        rollout = replace(rollout, meta=old.meta, history=old.history)
    _publish_update_status(tx, service, _save(tx, service, rollout))


def _save(tx: Transaction, service: Service, rollout: Rollout) -> Rollout:
    rollout = with_notification(tx, service, rollout)
    return tx.rollouts.update(rollout) if rollout.id in tx.rollouts else tx.rollouts.create(rollout)


def store_rollout(tx: Transaction, rollout: Rollout) -> None:
    """Store a rollout. If it has ended, stop either its stable or its canary tasks."""
    service = tx.services.get(rollout.id)
    before = tx.rollouts.get(rollout.id)
    if service is None or before is None or before.meta != rollout.meta:
        return  # stale: the rollout has changed since it was read, and will be evaluated again
    if rollout.is_finished:
        _end_rollout(tx, service, rollout, rollout.state, rollout.reason)
    else:
        _publish_update_status(tx, service, _save(tx, service, rollout))


def apply_verdict(tx: Transaction, rollout: Rollout, verdict: Verdict) -> None:
    """Apply the result of an analysis, unless the rollout's state or checks have changed since."""
    current = tx.rollouts.get(rollout.id)
    if current and (current.since_ns, current.analysis) == (rollout.since_ns, rollout.analysis):
        updated = apply_analysis(current, verdict, tx.now_ns)
        if updated is not current:
            store_rollout(tx, updated)


def abort(tx: Transaction, service: Service, rollout: Rollout, reason: str) -> None:
    """Abort a rollout for `docker service rollback`, keeping the stable tasks."""
    _end_rollout(tx, service, rollout, RolloutState.ABORTED, reason)
    _report_rollback_completed(tx, service.id)


def _report_rollback_completed(tx: Transaction, service_id: str) -> None:
    """Set `rollback_completed`, the state that `docker service rollback` waits for."""
    service = tx.services.require(service_id)
    assert service.update_status is not None
    status = replace(service.update_status, State=UpdateState.ROLLBACK_COMPLETED)
    tx.services.update(replace(service, update_status=status))


def _end_rollout(
    tx: Transaction, service: Service, rollout: Rollout, state: RolloutState, reason: str
) -> None:
    """End a rollout, and in the same Raft entry stop its smoke test and its discarded tasks."""
    _stop_discarded_tasks(tx, service, rollout, state)
    stop_smoke_test(tx, rollout)
    if state is RolloutState.ABORTED:
        restored = replace(stable_service(tx, service, rollout), previous_spec=None)
        record_revision(tx, service, restored, ABORT_AUTHOR)
        service = restored
        reason = "; ".join([reason, *describe_older_versions(tx, restored.spec.TaskTemplate)])
    _publish_update_status(tx, service, _save(tx, service, _mark_ended(tx, rollout, state, reason)))


def _mark_ended(tx: Transaction, rollout: Rollout, state: RolloutState, reason: str) -> Rollout:
    ended = replace(rollout, state=state, reason=reason, share=0, since_ns=tx.now_ns)
    return with_result(tx, ended)


def _stop_discarded_tasks(
    tx: Transaction, service: Service, rollout: Rollout, state: RolloutState
) -> None:
    """Stop the stable tasks of a completed rollout, or the canary tasks of an aborted one."""
    canary = service_at_revision(service, get_revision(tx, service, rollout.canary))
    canary_tasks, stable_tasks = split_canary_and_stable(tx, canary)
    tasks = stable_tasks if state is RolloutState.COMPLETED else canary_tasks
    if rollout.is_global:
        # Stop tasks here only if the rollout is aborted while the canaries are a minority.
        # Otherwise the orchestrator replaces them in batches, so that every node keeps a task.
        stable = stable_service(tx, service, rollout)
        if state is not RolloutState.ABORTED or not is_canary_minority(canary_tasks, stable_tasks):
            return
        tasks = [task for task in canary_tasks if _is_replaceable(tx, stable, task)]
    elif state is RolloutState.ABORTED and _serves_alone(tx, service, stable_tasks):
        tasks = [task for task in tasks if not is_target(task)]  # the updater replaces the others
    runnable = [task for task in tasks if task.desired_state < TaskState.SHUTDOWN]
    for task in runnable[:_MAX_STOPS_PER_ENTRY]:
        tx.tasks.update(replace(task, desired_state=TaskState.SHUTDOWN))


def _serves_alone(tx: Transaction, service: Service, stable_tasks: list[Task]) -> bool:
    """Return whether the canary has traffic, and no stable task could take it over."""
    return tx.rollouts.require(service.id).share > 0 and not any(map(is_target, stable_tasks))


def _is_replaceable(tx: Transaction, stable: Service, task: Task) -> bool:
    """Return whether a task of a global service is outdated, and its node is not paused."""
    node = tx.nodes.get(task.node_id)
    is_paused = node is not None and node.spec.Availability == NodeAvailability.PAUSE
    return not is_paused and is_dirty(stable, task, node)


def split_canary_and_stable(
    view: View | Transaction, service: Service, tasks: Iterable[Task] | None = None
) -> tuple[list[Task], list[Task]]:
    """Return the canary tasks and the stable tasks, from `tasks` or else from the whole service."""
    canary_tasks: list[Task] = []
    stable_tasks: list[Task] = []
    rollout = active_rollout(view, service.id)
    stable = None if rollout is None else get_revision(view, service, rollout.stable).spec
    is_canary = CanaryClassifier(service, stable, view.nodes.get).is_canary
    for task in view.tasks.by(service=service.id) if tasks is None else tasks:
        (canary_tasks if is_canary(task) else stable_tasks).append(task)
    return canary_tasks, stable_tasks


def _publish_update_status(tx: Transaction, service: Service, rollout: Rollout) -> None:
    """Mirror a rollout's state in the service's UpdateStatus, for Docker's clients."""
    before = service.update_status
    now = to_api_time(tx.now_ns)
    started_at = before.StartedAt if before is not None and rollout.step else now
    status = UpdateStatus(
        State=_to_update_state(tx, rollout),
        StartedAt=started_at,
        CompletedAt=now if rollout.is_finished else None,
        Message=describe(rollout),
    )
    tx.services.update(replace(service, update_status=status))


def refresh_update_states(tx: Transaction) -> None:
    """Recompute the UpdateState of active rollouts for the cluster's compatibility level."""
    for rollout in tx.rollouts:
        service = tx.services.get(rollout.id)
        if rollout.is_finished or service is None or service.update_status is None:
            continue
        status = replace(service.update_status, State=_to_update_state(tx, rollout))
        if status != service.update_status:
            tx.services.update(replace(service, update_status=status))


def _to_update_state(tx: Transaction, rollout: Rollout) -> UpdateState:
    """Return the UpdateState that makes a waiting Docker CLI exit with the right code.

    The CLI fails only on `paused` and `rollback_paused`, and succeeds on `rollback_completed`.
    """
    if rollout.state is RolloutState.COMPLETED:
        return UpdateState.COMPLETED
    uses_legacy_states = is_change_disabled(tx, ROLLOUT_STATES)
    if rollout.state is RolloutState.ABORTED:
        return UpdateState.ROLLBACK_COMPLETED if uses_legacy_states else UpdateState.ROLLBACK_PAUSED
    is_paused = rollout.state is RolloutState.PAUSED if uses_legacy_states else is_halted(rollout)
    return UpdateState.PAUSED if is_paused else UpdateState.UPDATING


def is_canary_minority(canary_tasks: Collection[Task], stable_tasks: Collection[Task]) -> bool:
    """Return whether the canary runs on about half of the nodes or fewer.

    The stable tasks can then take all traffic while all canary tasks are stopped at once.
    """
    canary_count, stable_count = map(_count_running_nodes, (canary_tasks, stable_tasks))
    return stable_count > 0 and canary_count <= stable_count + 1


def _count_running_nodes(tasks: Iterable[Task]) -> int:
    running = (t for t in tasks if t.status.State is t.desired_state is TaskState.RUNNING)
    return len({task.node_id for task in running})
