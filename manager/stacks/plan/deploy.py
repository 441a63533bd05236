"""Make the plan of a deploy. `skep plan` and `skep deploy` both run this function."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from manager.access.admission.core.references import iter_unreadable_ids
from manager.rollouts.collector import RolloutCollector
from manager.stacks.checks.comparison import Comparison, Operation
from manager.stacks.checks.passwords import list_manual_password_changes
from manager.stacks.checks.placement import forecast_changes
from manager.stacks.checks.table import run_checks
from manager.stacks.checks.versions import check_versions, plan_upgrades, without_moved_files
from manager.stacks.core.admission import check_project
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.digests import compute_keyed_digest
from manager.stacks.core.first_starts import list_hazard_task_ids
from manager.stacks.core.history import get_settings
from manager.stacks.core.hotfix import find_replaced, with_rotated_baseline
from manager.stacks.core.origins import find_origin, merge_origins
from manager.stacks.core.remarks import Remark, RemarkLevel, list_errors
from manager.stacks.images import StackImages
from manager.stacks.plan.order import Order, divide_into_steps
from manager.stacks.plan.plan import Plan, compare, draft_revision, limit_acceptance, read_before
from manager.stacks.rules import read_rules
from manager.stacks.write.apply import apply_spec
from manager.stacks.write.data_copies import plan_data_copies
from manager.stacks.write.environments import enter_environment
from manager.state.core.transaction import Transaction
from manager.state.queries.stacks import find_latest
from manager.state.queries.variables import hide_contents
from manager.upgrades.core.features import HOTFIXES
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import StackChange, StackDeployRequest, StackProject

_PLAN_ID_LENGTH: Final = 16
_MAX_SUMMARY_NAMES: Final = 5
_PAST_TENSE: Final = {"create": "created", "update": "updated", "remove": "removed"}


class DeployInputs(Struct, frozen=True):
    """A request, and all that a plan needs from outside its transaction."""

    request: StackDeployRequest
    images: StackImages
    rights: Rights | Unrestricted
    collector: RolloutCollector | None
    author: str = ""


def make_plan(tx: Transaction, inputs: DeployInputs, dry_run: Plan | None = None) -> Plan:
    """Plan a deploy, and leave its first writes in the transaction.

    dry_run:  an earlier plan, whose forecast may spare the writer a pass over all tasks.
    Errors:  InvalidArgument, Conflict, FeatureUnavailable.
    """
    request, stack = inputs.request, inputs.request.Spec.Name

    # Prepare
    before, changeset = read_before(tx, stack), _open_changeset(tx, inputs)
    preview, project = enter_environment(changeset, request), _choose_project(changeset, request)

    with tx.savepoint():
        # Write. The admission of services finds most errors, so a plan makes the real writes.
        written_request = apply_spec(changeset, inputs.images.pin_request(request))
        data = plan_data_copies(changeset, request.DataFrom, request.CleanWith)
        inputs.images.record(changeset)

        # Compare
        plan_id = _compute_plan_id(changeset, request)
        is_same = dry_run is not None and dry_run.id == plan_id
        forecast = dry_run.forecast if dry_run and is_same else forecast_changes(changeset)
        comparison = compare(changeset, before, Operation.DEPLOY, forecast, request)
        comparison = _hide_unreadable(comparison, inputs.rights)

        # Check
        remarks = [*changeset.remarks, *run_checks(comparison, has_errors=bool(changeset.errors))]
        upgrades = plan_upgrades(comparison)
        remarks = [*without_moved_files(remarks, upgrades), *check_versions(comparison)]
        interrupted_ids = list_hazard_task_ids(tx, stack)

        # Order. This comes last, since it undoes the writes of later steps.
        order, databases = Order(changeset), []
        if not list_errors(remarks):
            databases = list_manual_password_changes(comparison)
            order = divide_into_steps(
                changeset,
                written_request,
                before.snapshot,
                data,
                upgrades,
                changes_password=bool(databases),
            )
            remarks += [Remark.error("", error) for error in order.written.errors]

    revision = draft_revision(
        order, before.snapshot, _summarize(changeset.changes), request.Deadline
    )
    if preview is not None:
        remarks = [_suggest_fresh_preview(stack, remark) for remark in remarks]
    return Plan(
        id=plan_id,
        rules=changeset.rules,
        changes=[*comparison.changes],
        forecast=forecast,
        remarks=limit_acceptance(tx, stack, remarks),
        phases=order.phases,
        baseline=before.snapshot,
        replaced=changeset.replaced,
        interrupted_ids=interrupted_ids,
        revision=replace(
            revision,
            project=project or revision.project,
            environment=request.Environment,
            preview=preview,
            changed_databases=databases,
        ),
    )


def _open_changeset(tx: Transaction, inputs: DeployInputs) -> Changeset:
    request, stack = inputs.request, inputs.request.Spec.Name
    rules, settings = read_rules(tx, stack, request.Defaults), get_settings(tx, stack)
    if request.Defaults is not None:
        rules.require_defaults()
    if request.Replace or request.SkipCanary:
        rules.require(HOTFIXES)
    running = find_replaced(tx, request)
    changeset = Changeset(
        tx,
        stack,
        rules,
        inputs.author,
        inputs.collector,
        restores_secrets=request.RestoreSecrets,
        skips_canary=request.SkipCanary,
        replaced=running and with_rotated_baseline(tx, running),
    )
    if not settings.IsNew and rules.defaults is not settings.Defaults:
        warning = (
            f"stack {stack} switches from the defaults {settings.Defaults} to {rules.defaults}; "
            "a rollback does not switch it back"
        )
        changeset.remarks.append(Remark.warning("", warning))
    return changeset


def _choose_project(changeset: Changeset, request: StackDeployRequest) -> StackProject | None:
    """Return the project to store; None keeps the stored one. Errors: InvalidArgument."""
    if not changeset.rules.stores_project:
        return None
    if request.Project is not None:
        check_project(request.Project)
        origin = find_origin(changeset.tx, changeset.stack)
        if request.Project.Origin is not None and changeset.rules.stores_origins:
            origin = merge_origins(origin, request.Project.Origin)
        return replace(request.Project, Origin=origin)
    if (latest := find_latest(changeset.tx, changeset.stack)) and latest.project is not None:
        warning = (
            f"stack {changeset.stack} was deployed by a newer `skep`. This client may give its "
            "services other folders and files, and shows no hazards: upgrade it"
        )
        changeset.remarks.append(Remark.warning("", warning))
    return None


def _hide_unreadable(comparison: Comparison, rights: Rights | Unrestricted) -> Comparison:
    """Keep hazards from confirming guesses: admission checks neither old nor unchanged specs."""
    if rights is UNRESTRICTED:
        return comparison
    before, after = (
        {
            name: hide_contents(
                spec, iter_unreadable_ids(comparison.tx, rights, comparison.stack, spec)
            )
            for name, spec in specs.items()
        }
        for specs in (comparison.before, comparison.after)
    )
    return replace(comparison, before=before, after=after)


def _suggest_fresh_preview(stack: str, remark: Remark) -> Remark:
    """Add a way past a hazard for the author of a pull request, who cannot pass --accept."""
    if remark.level is not RemarkLevel.BLOCKING or remark.code != HazardKind.DATA:
        return remark
    hint = f"Or start afresh: run `skep stack rm {stack}`, or close and reopen the pull request"
    return replace(remark, remedy=f"{remark.remedy}. {hint}")


def _compute_plan_id(changeset: Changeset, request: StackDeployRequest) -> str:
    """Return a digest of the changes, and of the revision that they are based on."""
    tx = changeset.tx
    latest = find_latest(tx, changeset.stack)
    content = msgspec.json.encode([changeset.stack, latest and latest.number, changeset.changes])
    # The change that creates a service lists no fields, so add the source of each built image.
    # With the newer defaults, add the whole spec.
    content += "".join(BUILT_FROM.read(spec.Labels) for spec in request.Spec.Services).encode()
    if not changeset.rules.has_careful_plans:
        return hashlib.sha256(content).hexdigest()[:_PLAN_ID_LENGTH]
    new_names = {c.Name for c in changeset.changes if (c.Kind, c.Action) == ("service", "create")}
    new_specs = [spec for spec in request.Spec.Services if spec.Name in new_names]
    content += msgspec.json.encode(new_specs, order="deterministic")
    return compute_keyed_digest(tx, content)[:_PLAN_ID_LENGTH]


def _summarize(changes: Sequence[StackChange]) -> str:
    parts = []
    for action, verb in _PAST_TENSE.items():
        names = [change.Name for change in changes if change.Action == action]
        omitted_count = len(names) - _MAX_SUMMARY_NAMES
        more = f" and {omitted_count} more" if omitted_count > 0 else ""
        parts += [f"{verb} {', '.join(names[:_MAX_SUMMARY_NAMES])}{more}"] if names else []
    return "; ".join(parts) or "recorded the stack as it was running"
