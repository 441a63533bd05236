"""Plan a stack's rollback, or start it. The leader's loop (loop.py) then advances it."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.access.core.view import hide_service_names
from manager.orchestrator.core.immediate import make_immediate
from manager.services.core.backup_settings import BackupSettings, list_backup_settings
from manager.stacks.checks.backups import iter_backup_hazards
from manager.stacks.checks.credentials import (
    iter_failed_release_hazards,
    iter_rotation_hazards,
    iter_unproven_versions,
)
from manager.stacks.checks.forecast import forecast_changes
from manager.stacks.checks.table import HazardsNotAccepted, add_rollback_hazards, require_acceptance
from manager.stacks.core.admission import check_deadline
from manager.stacks.core.history import (
    check_notes,
    find_matching_revision,
    iter_removals,
    list_predecessors,
    record_notes,
    reword_for_rollback,
)
from manager.stacks.core.hotfix import find_in_progress
from manager.stacks.core.members import take_snapshot
from manager.stacks.credentials.unfinished import (
    choose_credentials,
    iter_abort_hazards,
    record_choice,
)
from manager.stacks.deploy import StackRefused, check_idle, commit_changes
from manager.stacks.images import StackImages, check_snapshot_images
from manager.stacks.machine import fail
from manager.stacks.progress.availability import iter_rerun_hazards
from manager.stacks.rules import read_revision_rules, read_rules
from manager.stacks.transitions import store_revision, undo_deploy
from manager.stacks.write.apply import apply_snapshot
from manager.stacks.write.changeset import Changeset
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.stacks import find_latest, list_revisions, list_services
from manager.state.queries.volume_ids import VolumeID
from manager.trust.admission import TrustEnv
from skep.api.access.principal import Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, NotFound
from skep.api.types.hazards import HazardKind, describe_stop, list_unaccepted
from skep.api.types.stacks import (
    ABORTED_BY,
    ROLLBACK_SUMMARY,
    DeployState,
    StackChange,
    StackDeployResponse,
    StackRollbackPlan,
    StackRollbackRequest,
)

_ONLY_SECRETS_WARNING: Final = (
    "nothing is rolled back: revision {number} differs only in secrets, which keep their values. "
    "Add --restore-secrets to restore them, or choose an earlier revision with --to"
)
_EQUAL_REVISION_WARNING: Final = (
    "nothing is rolled back: revision {number} equals the current one. Choose an earlier revision "
    "with --to"
)


async def plan_rollback(
    env: TrustEnv, stack: str, request: StackRollbackRequest
) -> StackRollbackPlan:
    """Return the changes and errors of a rollback. Errors: NotFound, DeployInProgress."""
    check_deadline(request.Deadline)
    simulate = partial(_simulate_rollback, stack=stack, request=request)
    snapshot, plan = await env.store.dry_run(partial(simulate, images=StackImages({})))
    if not plan.IsAborted:
        images = await check_snapshot_images(env, snapshot)
        _, plan = await env.store.dry_run(partial(simulate, images=images))
    if env.rights is UNRESTRICTED:
        return plan
    hide = partial(hide_service_names, state=env.store.view(), rights=env.rights)
    return replace(plan, Warnings=[*map(hide, plan.Warnings)], Errors=[*map(hide, plan.Errors)])


async def roll_back_stack(
    env: TrustEnv, stack: str, request: StackRollbackRequest, principal: Principal
) -> StackDeployResponse:
    """Redeploy an earlier revision. If none is specified, abort any deploy in progress instead.

    Errors:  NotFound, StackRefused, HazardsNotAccepted, InvalidArgument, DeployInProgress.
    """
    check_deadline(request.Deadline)
    check_notes(request.Message)
    snapshot, plan = await env.store.dry_run(
        lambda tx: _simulate_rollback(tx, stack, request, StackImages({}))
    )
    images = await check_snapshot_images(env, snapshot)

    def change(tx: Transaction) -> StackDeployResponse:
        _check_latest(tx, stack, request.IfLatest)
        if hurried := _find_hurried_rollback(tx, stack, request):
            _make_rollbacks_immediate(tx, stack, request)
            return StackDeployResponse(Revision=hurried.number, Defaults=hurried.defaults)
        return record_notes(tx, stack, start(tx), request)

    def start(tx: Transaction) -> StackDeployResponse:
        warnings = record_choice(tx, stack, request.RestoreSecrets)
        if not request.Revision and (number := _abort(tx, stack, request, principal.author)):
            _make_rollbacks_immediate(tx, stack, request)
            hazards = plan.Hazards if plan.IsAborted else []
            return StackDeployResponse(
                Revision=number,
                IsAborted=True,
                Warnings=warnings,
                Hazards=hazards,
                Defaults=plan.Defaults,
            )
        check_idle(tx, stack)
        if plan.Errors:
            raise StackRefused(stack, plan.Errors)
        changeset = Changeset(tx, stack, principal.author, restores_secrets=request.RestoreSecrets)
        baseline = take_snapshot(tx, stack, uses_stable_specs=True)
        target = _find_rollback_target(tx, stack, request.Revision, baseline)
        if target.snapshot != snapshot:
            raise Conflict(f"stack {stack} has changed during the request: try again")
        _apply_revision(changeset, target, baseline, request, images)
        require_acceptance(changeset, plan.Hazards, request.Accept)
        summary = f"{ROLLBACK_SUMMARY}{target.number}"
        response = commit_changes(changeset, baseline, summary, request.Deadline)
        changes = reword_for_rollback(response.Changes, changeset.rules)
        return replace(response, Changes=changes, Hazards=plan.Hazards, Defaults=changeset.defaults)

    return await env.store.update(change)


def _check_latest(tx: Transaction, stack: str, number: int) -> None:
    """Refuse to undo a revision that the client has not seen, such as another user's rollback."""
    if number and (latest := find_latest(tx, stack)) and latest.number != number:
        raise Conflict(
            f"another command has just started revision {latest.number} ({latest.summary}), so "
            f"this rollback changes nothing: see `skep stack status {stack}`"
        )


def _find_hurried_rollback(
    tx: Transaction, stack: str, request: StackRollbackRequest
) -> StackRevision | None:
    """Return the rollback in progress, if the request makes it immediate instead of undoing it."""
    running = find_in_progress(tx, stack)
    if running is None or request.Revision or not request.Immediate:
        return None
    is_rollback = running.restored_number and running.state is DeployState.DEPLOYING
    return running if is_rollback and read_revision_rules(tx, running).hurries_rollbacks else None


def _simulate_rollback(
    tx: Transaction, stack: str, request: StackRollbackRequest, images: StackImages
) -> tuple[StackSnapshot, StackRollbackPlan]:
    """Return a rollback's target and plan. Errors: NotFound, DeployInProgress."""
    if hurried := _find_hurried_rollback(tx, stack, request):
        return StackSnapshot(), StackRollbackPlan(
            Stack=stack, Revision=hurried.restored_number, Defaults=hurried.defaults
        )
    if find_in_progress(tx, stack) is not None and not request.Revision:
        return StackSnapshot(), _simulate_abort(tx, stack, request)
    check_idle(tx, stack)
    changeset = Changeset(tx, stack, "", restores_secrets=request.RestoreSecrets)
    current = take_snapshot(tx, stack, uses_stable_specs=True)
    target = _find_rollback_target(tx, stack, request.Revision, current)
    backups = list_backup_settings(tx)
    _apply_revision(changeset, target, current, request, images)
    return target.snapshot, _to_rollback_plan(changeset, target.number, backups)


def _apply_revision(
    changeset: Changeset,
    target: StackRevision,
    current: StackSnapshot,
    request: StackRollbackRequest,
    images: StackImages,
) -> None:
    """Write the objects of a revision, and warn if that changes nothing."""
    tx, has_no_flag = changeset.tx, request.RestoreSecrets is None
    unproven = [*iter_unproven_versions(tx, changeset.stack)] if has_no_flag else []
    apply_snapshot(changeset, images.pin_snapshot(target.snapshot))
    _make_rollbacks_immediate(changeset.tx, changeset.stack, request)
    images.record(changeset)
    add_rollback_hazards(changeset, current)
    changeset.hazards += iter_rotation_hazards(tx, unproven)
    keeps_values = any(hazard.Kind == HazardKind.CREDENTIAL for hazard in changeset.hazards)
    has_effect = changeset.changes or changeset.errors or changeset.restores_secrets
    if not has_effect and (keeps_values or target.snapshot.contents != current.contents):
        changeset.warnings.append(_ONLY_SECRETS_WARNING.format(number=target.number))
        if keeps_values and has_no_flag:
            changeset.hazards += iter_failed_release_hazards(tx, changeset.stack)
    elif not (has_effect or request.Revision) and not changeset.rules.skips_equal_revisions:
        changeset.warnings.append(_EQUAL_REVISION_WARNING.format(number=target.number))


def _simulate_abort(
    tx: Transaction, stack: str, request: StackRollbackRequest
) -> StackRollbackPlan:
    """Plan to abort the running deploy. It goes as far as it can, so errors become warnings."""
    warnings = record_choice(tx, stack, request.RestoreSecrets)
    revision = find_latest(tx, stack)
    assert revision is not None
    if revision.state is DeployState.ROLLING_BACK:
        return StackRollbackPlan(
            Stack=stack,
            Revision=revision.number,
            IsAborted=True,
            Warnings=warnings,
            Defaults=revision.defaults,
        )
    blocking = [*iter_abort_hazards(tx, revision)]
    revision, notes = choose_credentials(tx, revision)
    removals = [*iter_removals(tx, revision)]
    backups = list_backup_settings(tx)
    changeset = undo_deploy(tx, revision)
    removals = [change for change in removals if not _is_kept(changeset, change)]
    changeset.warnings += [f"{subject}: {note}" for subject, note in changeset.notes]
    _make_rollbacks_immediate(tx, stack, request)
    plan = _to_rollback_plan(changeset, revision.number, backups)
    return replace(
        plan,
        IsAborted=True,
        Changes=[*plan.Changes, *removals],
        Warnings=[*warnings, *notes, *plan.Warnings, *plan.Errors],
        Errors=[],
        Hazards=[*blocking, *(replace(hazard, Name="") for hazard in plan.Hazards)],
    )


def _is_kept(changeset: Changeset, removal: StackChange) -> bool:
    """Return whether a guard names a secret or config that the deploy has created."""
    rows = changeset.tx.secrets if removal.Kind == "secret" else changeset.tx.configs
    stored = rows.find(name=removal.Name) if removal.Kind in ("secret", "config") else None
    return stored is not None and stored.id in changeset.kept_ids


def _make_rollbacks_immediate(tx: Transaction, stack: str, request: StackRollbackRequest) -> None:
    """Make the running rollbacks of a stack's services immediate, if the request says so."""
    for service in list_services(tx, stack) if request.Immediate else ():
        if (immediate := make_immediate(service)) is not service:
            tx.services.update(immediate)


def _to_rollback_plan(
    changeset: Changeset, number: int, backups: Mapping[VolumeID, BackupSettings]
) -> StackRollbackPlan:
    changes = forecast_changes(changeset)
    changeset.hazards += iter_backup_hazards(
        changeset.tx, backups, changeset.list_pruned_services()
    )
    changeset.hazards += iter_rerun_hazards(changeset.tx, changes)
    return StackRollbackPlan(
        Stack=changeset.stack,
        Revision=number,
        Changes=reword_for_rollback(changes, changeset.rules),
        Warnings=[*dict.fromkeys(changeset.warnings)],
        Errors=changeset.errors,
        Hazards=changeset.list_hazards(),
        Defaults=changeset.defaults,
    )


def _abort(tx: Transaction, stack: str, request: StackRollbackRequest, author: str) -> int:
    """Roll back the deploy in progress; return its number, or 0 if there is none."""
    if (latest := find_in_progress(tx, stack)) is None:
        return 0
    if latest.state is not DeployState.ROLLING_BACK:
        if hazards := list_unaccepted(iter_abort_hazards(tx, latest), request.Accept):
            raise HazardsNotAccepted(describe_stop(stack, hazards))
        store_revision(tx, latest, fail(latest, ABORTED_BY + (author or "a client"), tx.now_ns))
    return latest.number


def _find_rollback_target(
    tx: Transaction, stack: str, number: int, current: StackSnapshot
) -> StackRevision:
    """Return revision `number`, or by default the revision deployed before the latest change."""
    revisions = list_revisions(tx, stack)
    if not revisions:
        raise NotFound(f"stack {stack} has no history: only `skep stack deploy` records one")
    deployed = [revision for revision in revisions if revision.state is DeployState.DEPLOYED]
    is_current = revisions[-1] is find_matching_revision(tx, stack, current)
    earlier = list_predecessors(deployed, read_rules(tx, stack)) if is_current else deployed
    if is_current and read_rules(tx, stack).skips_equal_revisions:
        # A rollback would never get past a revision that equals the current one.
        earlier = [revision for revision in earlier if revision.snapshot != deployed[-1].snapshot]
    candidates = [r for r in deployed if r.number == number] if number else earlier
    if not candidates:
        wanted = f"revision {number}" if number else "earlier revision"
        raise NotFound(
            f"stack {stack} has no {wanted} that was deployed: see `skep stack history {stack}`"
        )
    return candidates[-1]
