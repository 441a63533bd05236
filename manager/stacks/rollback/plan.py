"""Make the plan of a rollback that a user asks for."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.immediate import make_immediate
from manager.stacks.checks.comparison import Comparison, Operation
from manager.stacks.checks.placement import forecast_changes
from manager.stacks.checks.table import run_checks
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.history import iter_removals, reword_for_rollback
from manager.stacks.core.remarks import (
    Remark,
    RemarkLevel,
    list_errors,
    list_hazards,
    list_warnings,
)
from manager.stacks.credentials.decision import Decision, Evidence, decide
from manager.stacks.credentials.unfinished import iter_abort_hazards, record_choice
from manager.stacks.credentials.unproven import (
    iter_failed_release_hazards,
    iter_rotation_hazards,
    iter_unproven_versions,
)
from manager.stacks.images import StackImages
from manager.stacks.plan.order import Order
from manager.stacks.plan.plan import Plan, compare, draft_revision, limit_acceptance, read_before
from manager.stacks.rollback.table import RollbackCause
from manager.stacks.rollback.target import build_target
from manager.stacks.rollback.undo import write_undo
from manager.stacks.rules import read_rules
from manager.stacks.write.apply import apply_snapshot
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from manager.state.queries.stacks import find_latest, list_services
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import (
    ROLLBACK_SUMMARY,
    DeployState,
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


def make_rollback_plan(
    tx: Transaction,
    earlier: StackRevision,
    request: StackRollbackRequest,
    images: StackImages,
    author: str = "",
    dry_run: Plan | None = None,
) -> Plan:
    """Plan the return to an earlier revision, and leave its writes in the transaction.

    dry_run:  an earlier plan, whose forecast may spare the writer a pass over all tasks.
    """
    stack, before = earlier.stack, read_before(tx, earlier.stack)
    changeset = Changeset(
        tx, stack, read_rules(tx, stack), author, restores_secrets=request.RestoreSecrets
    )
    asks = decide(Evidence.UNKNOWN, request.RestoreSecrets) is Decision.ASK
    unproven = [*iter_unproven_versions(tx, stack)] if asks else []

    base = images.pin_snapshot(earlier.snapshot)
    present = StackRevision(
        id="",
        stack=stack,
        baseline=base,
        snapshot=before.snapshot,
        inherited_names=[*base.services],
    )
    target = build_target(changeset, present, RollbackCause.COMMAND)
    apply_snapshot(changeset, target.snapshot)
    make_rollbacks_immediate(tx, stack, request)
    images.record(changeset)

    is_same = dry_run is not None and dry_run.baseline == before.snapshot
    forecast = dry_run.forecast if dry_run and is_same else forecast_changes(changeset)
    comparison = compare(changeset, before, Operation.ROLLBACK, forecast)
    remarks = [
        *target.notes,
        *_allow_removals(comparison, changeset.remarks),
        *run_checks(comparison, has_errors=bool(changeset.errors)),
        *iter_rotation_hazards(tx, unproven),
    ]
    if not (changeset.changes or changeset.errors or request.RestoreSecrets):
        keeps_values = any(
            remark.code == HazardKind.CREDENTIAL and remark.level is not RemarkLevel.NOTE
            for remark in remarks
        )
        differs = keeps_values or earlier.snapshot.contents != before.snapshot.contents
        remarks += _explain_no_change(changeset, earlier, request, differs_in_secrets=differs)
        remarks += iter_failed_release_hazards(tx, stack) if keeps_values and asks else ()
    summary = f"{ROLLBACK_SUMMARY}{earlier.number}"
    return Plan(
        rules=changeset.rules,
        changes=reword_for_rollback(comparison.changes, changeset.rules),
        forecast=comparison.forecast,
        remarks=limit_acceptance(tx, stack, remarks),
        baseline=before.snapshot,
        revision=draft_revision(Order(changeset), before.snapshot, summary, request.Deadline),
    )


def simulate_abort(tx: Transaction, stack: str, request: StackRollbackRequest) -> StackRollbackPlan:
    """Plan to abort the running deploy. It goes as far as it can, so errors become warnings."""
    warnings = record_choice(tx, stack, request.RestoreSecrets)
    revision = find_latest(tx, stack)
    assert revision is not None
    plan = StackRollbackPlan(
        Stack=stack,
        Revision=revision.number,
        IsAborted=True,
        Warnings=warnings,
        Defaults=revision.defaults,
    )
    if revision.state is DeployState.ROLLING_BACK:
        return plan
    blocking, before = [*iter_abort_hazards(tx, revision)], read_before(tx, stack)
    removals = dict(iter_removals(tx, revision))
    changeset, target = write_undo(tx, revision, RollbackCause.UNFINISHED_DEPLOY)
    make_rollbacks_immediate(tx, stack, request)
    comparison = compare(changeset, before, Operation.ABORT, forecast_changes(changeset))
    checked = run_checks(comparison, has_errors=bool(changeset.errors))
    remarks = [*changeset.remarks, *target.notes, *checked]
    removed_ids = {*target.release.created_ids} - target.kept_ids
    return replace(
        plan,
        Changes=[
            *reword_for_rollback(comparison.changes, changeset.rules),
            *(change for id_, change in removals.items() if id_ in removed_ids),
        ],
        Warnings=[
            *warnings,
            *target.credential_notes,
            *list_warnings(remarks),
            *list_errors(remarks),
        ],
        Hazards=[*list_hazards(blocking), *list_hazards(map(Remark.as_advice, remarks))],
    )


def _explain_no_change(
    changeset: Changeset,
    earlier: StackRevision,
    request: StackRollbackRequest,
    *,
    differs_in_secrets: bool,
) -> Iterator[Remark]:
    latest = find_latest(changeset.tx, changeset.stack)
    if latest and latest.state is DeployState.ROLLED_BACK and not request.Revision:
        return  # the new revision only records that the earlier one serves again
    if differs_in_secrets:
        yield Remark.warning("", _ONLY_SECRETS_WARNING.format(number=earlier.number))
    elif not (request.Revision or changeset.rules.skips_equal_revisions):
        yield Remark.warning("", _EQUAL_REVISION_WARNING.format(number=earlier.number))


def _allow_removals(comparison: Comparison, remarks: Sequence[Remark]) -> Sequence[Remark]:
    """Let the loss of a later service pass, since the earlier revision has run without it."""
    before, after = comparison.before.keys(), comparison.after.keys()
    if not after <= before:  # a service may return under its old name
        return remarks
    removed = {f"service {name}" for name in before - after}
    return [remark.as_advice() if remark.subject in removed else remark for remark in remarks]


def make_rollbacks_immediate(tx: Transaction, stack: str, request: StackRollbackRequest) -> None:
    """Make the running rollbacks of a stack's services immediate, if the request says so."""
    for service in list_services(tx, stack) if request.Immediate else ():
        if (immediate := make_immediate(service)) is not service:
            tx.services.update(immediate)
