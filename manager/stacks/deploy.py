"""A deploy, from its request to its end. DESIGN.md explains the stages.

    request ─► plan ─► start ─► advance ─► finish ─► watch
                                 ▲   │                 │
                                 └───┴─◄─ roll back ◄──┘

A request ends at `start_plan`. The leader's loop (loop.py) calls the functions below it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from manager.access.core.view import hide_service_names
from manager.orchestrator.claims.core.consumers import State
from manager.rollouts.env import RolloutsEnv
from manager.stacks.core.first_starts import forget_interruptions, list_interruptions
from manager.stacks.core.history import (
    add_revision,
    find_matching_revision,
    record_notes,
    trim_history,
)
from manager.stacks.core.hotfix import find_replaced, mark_superseded, take_over
from manager.stacks.core.refusals import (
    DeployInProgress,
    HazardsNotAccepted,
    JobInProgress,
    StackRefused,
    check_idle,
)
from manager.stacks.core.remarks import Remark, list_errors, list_hazards, list_notes, list_warnings
from manager.stacks.core.shown_notes import mark_new_notes, record_shown_notes
from manager.stacks.credentials.baseline import with_deployed_secrets
from manager.stacks.credentials.unfinished import record_choice
from manager.stacks.credentials.variables import find_same_code
from manager.stacks.images import StackImages, check_request_images
from manager.stacks.machine import advance, without_deploy_state
from manager.stacks.plan.deploy import DeployInputs, make_plan
from manager.stacks.plan.plan import Plan
from manager.stacks.progress.failed_tasks import is_failure
from manager.stacks.progress.watch import WatchVerdict, begin_watch, end_watch, with_release_checks
from manager.stacks.request import admit_request, build_offline_request, fetch_secrets
from manager.stacks.rollback.undo import undo_failed_deploy, undo_watched_release
from manager.stacks.steps.services import simulate_steps
from manager.stacks.steps.table import assess_deploy, begin_step, cancel_step, find_work
from manager.stacks.write.environments import record_environment
from manager.stacks.write.removal import remove_new_services, remove_objects
from manager.state.core.errors import ChangeTooLarge
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.lost_labels import list_lost_endpoints
from manager.state.queries.releases import record_release
from manager.state.queries.stacks import find_latest, get_defaults
from skep.api.access.principal import Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.deploys.hazards import describe_stop, list_unaccepted
from skep.api.types.deploys.plan_notes import PlanNote
from skep.api.types.deploys.stacks import (
    DeployState,
    FailedTask,
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    WatchState,
)


async def plan_stack(env: RolloutsEnv, request: StackDeployRequest) -> StackPlan:
    """Return a deploy's changes and errors, without applying it. Errors: InvalidArgument."""
    inputs = await _gather_inputs(env, request, "")
    plan, view = await _dry_run(env, inputs), env.store.view()
    stack, remarks = request.Spec.Name, plan.remarks
    try:
        check_idle(view, stack, may_replace=bool(find_replaced(view, request)))
    except (DeployInProgress, JobInProgress) as error:
        build = Remark.error if plan.rules.refuses_plans_during_deploys else Remark.warning
        remarks = [build("", error.message), *remarks]
    errors = list_errors(remarks)
    if env.rights is not UNRESTRICTED:
        errors = [hide_service_names(error, view, env.rights) for error in errors]
    return StackPlan(
        Stack=stack,
        ID=plan.id,
        Changes=plan.changes,
        Warnings=list_warnings(remarks),
        Errors=errors,
        Hazards=list_hazards(remarks),
        Defaults=plan.rules.defaults,
        Phases=plan.phases,
        Notes=_list_notes(view, request, plan),
    )


async def deploy_stack(
    env: RolloutsEnv, request: StackDeployRequest, principal: Principal
) -> StackDeployResponse:
    """Write a stack's first changes and its new revision, or nothing.

    Errors:  StackRefused, HazardsNotAccepted, InvalidArgument, DeployInProgress, JobInProgress;
             Conflict if the plan is outdated.
    """
    stack, inputs = request.Spec.Name, await _gather_inputs(env, request, principal.author)
    dry_run = await _dry_run(env, inputs)

    def change(tx: Transaction) -> StackDeployResponse:
        check_idle(tx, stack, may_replace=bool(find_replaced(tx, request)))
        if errors := list_errors(dry_run.remarks):
            raise StackRefused(stack, errors)
        inputs.images.check_image_unchanged(tx)
        plan = make_plan(tx, inputs, dry_run)
        if request.PlanID not in ("", plan.id):
            raise Conflict(
                f"stack {stack} or its file has changed since plan {request.PlanID}: plan again"
            )
        notes = _list_notes(tx, request, plan)
        response = replace(start_plan(tx, plan, request.Accept), Notes=notes)
        forget_interruptions(tx, plan.interrupted_ids)
        record_environment(tx, stack, request.Environment)
        if request.RestoreSecrets is False:
            record_choice(tx, stack, restores_secrets=False)
        response = record_notes(tx, stack, response, request)
        if request.ShowsNotes:
            record_shown_notes(tx, stack, notes)
        return response

    return await env.store.update(change)


async def _gather_inputs(
    env: RolloutsEnv, request: StackDeployRequest, author: str
) -> DeployInputs:
    """Do all that needs I/O, since a transaction cannot wait."""
    request, collector = await admit_request(env, request), env.rollout_collector()
    if offline := build_offline_request(env, request):
        await _dry_run(env, DeployInputs(offline, StackImages({}), env.rights, collector))
    request = await fetch_secrets(env, request)
    images = await check_request_images(env, request)
    return DeployInputs(request, images, env.rights, collector, author)


async def _dry_run(env: RolloutsEnv, inputs: DeployInputs) -> Plan:
    """Make a plan and write all its steps, so that the size limit and authorization cover them."""

    def simulate(tx: Transaction) -> Plan:
        plan = make_plan(tx, inputs)
        errors = simulate_steps(tx, _add_revision(tx, plan))
        return replace(plan, remarks=[*plan.remarks, *(Remark.error("", e) for e in errors)])

    try:
        return await env.store.dry_run(simulate)
    except ChangeTooLarge as error:
        raise InvalidArgument(
            f"stack {inputs.request.Spec.Name} is too large for one deploy ({error.message}): "
            "split it, or make large secrets and configs external"
        ) from error


def _list_notes(state: State, request: StackDeployRequest, plan: Plan) -> list[PlanNote]:
    notes = [*request.Notes, *list_notes(plan.remarks)]
    return mark_new_notes(state, request.Spec.Name, notes, has_changes=bool(plan.changes))


def start_plan(tx: Transaction, plan: Plan, accepted: Collection[str]) -> StackDeployResponse:
    """Start the revision of a deploy or a rollback, unless nothing changes.

    Errors:  StackRefused, HazardsNotAccepted.
    """
    stack, hazards = plan.revision.stack, list_hazards(plan.remarks)
    if errors := list_errors(plan.remarks):
        raise StackRefused(stack, errors)
    if plan.rules.stops_at_hazards and (unaccepted := list_unaccepted(hazards, accepted)):
        raise HazardsNotAccepted(describe_stop(stack, unaccepted))
    idle_flags = [
        f"--accept {name} has no effect, since no hazard has this name: remove it"
        for name in dict.fromkeys(accepted)
        if all(name != hazard.Name for hazard in hazards)
    ]
    latest = find_latest(tx, stack)
    is_unchanged = (
        latest is not None
        and not (plan.changes or plan.revision.watched)
        and latest is find_matching_revision(tx, stack, plan.baseline)
        and latest.defaults is plan.rules.defaults
        and not (plan.rules.confirms_lost_endpoints and list_lost_endpoints(tx, stack))
    )
    return StackDeployResponse(
        Revision=latest.number if latest and is_unchanged else _add_revision(tx, plan).number,
        IsUnchanged=is_unchanged,
        Changes=plan.changes,
        Warnings=[*list_warnings(plan.remarks), *idle_flags],
        Hazards=hazards,
        Defaults=plan.rules.defaults,
        Phases=plan.phases,
    )


def _add_revision(tx: Transaction, plan: Plan) -> StackRevision:
    """Store a plan's revision, and end the watch period or the deploy that it replaces."""
    stack, replaced = plan.revision.stack, plan.replaced
    if (latest := find_latest(tx, stack)) and latest.is_watched:
        reason = "a newer deploy or a rollback has begun"
        store_revision(tx, latest, end_watch(latest, WatchState.CANCELLED, reason, tx.now_ns))
    if replaced is not None:
        store_revision(tx, replaced, mark_superseded(replaced, plan.revision.author, tx.now_ns))
    elif plan.changes:
        _record_drift(tx, stack, plan.baseline)
    revision = with_release_checks(tx, plan.revision, replaced)
    revision = add_revision(tx, take_over(tx, replaced, revision) if replaced else revision)
    record_release(tx, revision.number, plan.revision.watched)
    return revision


def _record_drift(tx: Transaction, stack: str, current: StackSnapshot) -> None:
    """If other commands have changed the stack, record that state as a target for rollbacks."""
    if not current.services or find_matching_revision(tx, stack, current):
        return
    revision = StackRevision(
        id="",
        stack=stack,
        summary="changed by other commands",
        state=DeployState.DEPLOYED,
        snapshot=current,
        defaults=get_defaults(tx, stack),
        progress_ns=tx.now_ns,
    )
    if origin := find_same_code(tx, stack, current):
        summary = f"revision {origin.number} with newer credentials"
        revision = replace(revision, summary=summary, commit=origin.commit, message=origin.message)
        revision = replace(revision, image_commits=origin.image_commits)
    add_revision(tx, revision)


def advance_deploy(tx: Transaction, stack: str, failed_tasks: list[FailedTask] | None) -> None:
    """Advance a stack's deploy to its next state or step, if possible.

    failed_tasks: the failed tasks with their output, if the caller expects a failure; else None.
    """
    revision = find_latest(tx, stack)
    if revision is not None and not revision.state.is_final:
        if revision.state is DeployState.ROLLING_BACK:
            remove_new_services(tx, revision)
        advanced, _ = advance(revision, assess_deploy(tx, revision, tx.now_ns), tx.now_ns)
        if is_failure(revision, advanced):
            if failed_tasks is None:
                return
            advanced = replace(advanced, failed_tasks=[*revision.failed_tasks, *failed_tasks])
        if advanced is not revision:
            store_revision(tx, revision, advanced)
    if do_work := find_work(tx, stack):
        do_work(tx, stack)


def store_revision(tx: Transaction, before: StackRevision, revision: StackRevision) -> None:
    """Store a changed revision, together with the effects of its new state or step."""
    if revision.state is DeployState.DEPLOYING and before.next_steps != revision.next_steps:
        revision = begin_step(tx, before, revision)
    if revision.state in (DeployState.ROLLING_BACK, DeployState.SUPERSEDED):
        cancel_step(tx, before)
    if revision.state is DeployState.ROLLING_BACK and before.state is not revision.state:
        revision = undo_failed_deploy(tx, revision)
    if not revision.state.is_final:
        tx.stack_revisions.update(revision)
    elif before.state.is_final:  # its watch period has ended
        tx.stack_revisions.update(without_deploy_state(revision))
    else:
        _finish(tx, revision)


def _finish(tx: Transaction, revision: StackRevision) -> None:
    """Begin the watch period of a success, and remove the objects that are no longer needed."""
    if revision.state is DeployState.DEPLOYED and revision.watch_ns:
        revision = begin_watch(tx, with_deployed_secrets(tx, revision))
    # Update the revision first: its references would block the cleanup from removing secrets.
    stored = tx.stack_revisions.update(without_deploy_state(revision))
    trim_history(tx, revision.stack)
    if revision.state is DeployState.SUPERSEDED:
        return
    is_deployed = revision.state is DeployState.DEPLOYED
    obsolete_ids = revision.pruned_ids if is_deployed else revision.created_ids
    in_use = remove_objects(tx, revision, obsolete_ids)
    notes = [f"not removed, because they are in use: {', '.join(in_use)}"] if in_use else []
    notes += list_interruptions(tx, revision)
    if notes:
        tx.stack_revisions.update(
            replace(stored, reason="; ".join(filter(None, (stored.reason, *notes))))
        )


def apply_watch_verdict(
    tx: Transaction,
    revision: StackRevision,
    verdict: WatchVerdict,
    failed_tasks: Sequence[FailedTask],
) -> None:
    """End a revision's watch period. If the release has failed, start its rollback."""
    ended = end_watch(revision, verdict.state, verdict.reason, tx.now_ns)
    if verdict.state is WatchState.FAILED:
        ended = replace(ended, failed_tasks=[*failed_tasks])
        obstacle = undo_watched_release(tx, ended, verdict.reason)
        if not obstacle:
            return
        reason = f"{verdict.reason}; it was not rolled back: {obstacle}"
        ended = end_watch(ended, verdict.state, reason, tx.now_ns)
    store_revision(tx, revision, ended)
