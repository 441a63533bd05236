"""Plan or start the rollback that a user asks for. deploy.py then advances it as any revision."""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from manager.access.core.view import hide_service_names
from manager.stacks.core.admission import check_deadline
from manager.stacks.core.history import (
    check_notes,
    find_matching_revision,
    list_predecessors,
    record_notes,
)
from manager.stacks.core.hotfix import find_in_progress
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.refusals import HazardsNotAccepted, check_idle
from manager.stacks.core.remarks import list_errors, list_hazards, list_warnings
from manager.stacks.credentials.unfinished import iter_abort_hazards, record_choice
from manager.stacks.deploy import start_plan, store_revision
from manager.stacks.images import StackImages, check_snapshot_images
from manager.stacks.machine import fail
from manager.stacks.plan.plan import Plan
from manager.stacks.rollback.plan import (
    make_rollback_plan,
    make_rollbacks_immediate,
    simulate_abort,
)
from manager.stacks.rules import read_revision_rules, read_rules
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.stacks import find_latest, list_revisions
from manager.trust.admission import TrustEnv
from skep.api.access.principal import Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, NotFound
from skep.api.types.deploys.hazards import describe_stop, list_unaccepted
from skep.api.types.deploys.stacks import (
    ABORTED_BY,
    DeployState,
    StackDeployResponse,
    StackRollbackPlan,
    StackRollbackRequest,
)


class _DryRun(NamedTuple):
    """A planned rollback. An abort has only the result for the API."""

    result: StackRollbackPlan
    target: StackSnapshot = StackSnapshot()
    plan: Plan | None = None


async def plan_rollback(
    env: TrustEnv, stack: str, request: StackRollbackRequest
) -> StackRollbackPlan:
    """Return the changes and errors of a rollback. Errors: NotFound, DeployInProgress."""
    check_deadline(request.Deadline)
    dry_run, images = await _dry_run(env, stack, request)
    if not dry_run.result.IsAborted:
        dry_run = await env.store.dry_run(lambda tx: _simulate(tx, stack, request, images))
    plan = dry_run.result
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
    dry_run, images = await _dry_run(env, stack, request)

    def change(tx: Transaction) -> StackDeployResponse:
        _check_latest(tx, stack, request.IfLatest)
        if hurried := _find_hurried_rollback(tx, stack, request):
            make_rollbacks_immediate(tx, stack, request)
            return StackDeployResponse(Revision=hurried.number, Defaults=hurried.defaults)
        return record_notes(tx, stack, start(tx), request)

    def start(tx: Transaction) -> StackDeployResponse:
        warnings = record_choice(tx, stack, request.RestoreSecrets)
        if not request.Revision and (number := _abort(tx, stack, request, principal.author)):
            make_rollbacks_immediate(tx, stack, request)
            return StackDeployResponse(
                Revision=number,
                IsAborted=True,
                Warnings=warnings,
                Hazards=dry_run.result.Hazards if dry_run.result.IsAborted else [],
                Defaults=dry_run.result.Defaults,
            )
        earlier = _find_earlier_revision(tx, stack, request.Revision)
        if earlier.snapshot != dry_run.target:
            raise Conflict(f"stack {stack} has changed during the request: try again")
        plan = make_rollback_plan(tx, earlier, request, images, principal.author, dry_run.plan)
        response = start_plan(tx, plan, request.Accept)
        return replace(response, Changes=[replace(c, Tasks=None) for c in response.Changes])

    return await env.store.update(change)


async def _dry_run(
    env: TrustEnv, stack: str, request: StackRollbackRequest
) -> tuple[_DryRun, StackImages]:
    """Plan a rollback, which authorizes the user; only then verify its images at the registries."""
    dry_run = await env.store.dry_run(lambda tx: _simulate(tx, stack, request, StackImages({})))
    return dry_run, await check_snapshot_images(env, dry_run.target)


def _simulate(
    tx: Transaction, stack: str, request: StackRollbackRequest, images: StackImages
) -> _DryRun:
    if hurried := _find_hurried_rollback(tx, stack, request):
        number = hurried.restored_number
        return _DryRun(StackRollbackPlan(Stack=stack, Revision=number, Defaults=hurried.defaults))
    if find_in_progress(tx, stack) is not None and not request.Revision:
        return _DryRun(simulate_abort(tx, stack, request))
    earlier = _find_earlier_revision(tx, stack, request.Revision)
    plan = make_rollback_plan(tx, earlier, request, images)
    result = StackRollbackPlan(
        Stack=stack,
        Revision=earlier.number,
        Changes=plan.changes,
        Warnings=list_warnings(plan.remarks),
        Errors=list_errors(plan.remarks),
        Hazards=list_hazards(plan.remarks),
        Defaults=plan.rules.defaults,
    )
    return _DryRun(result, earlier.snapshot, plan)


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


def _abort(tx: Transaction, stack: str, request: StackRollbackRequest, author: str) -> int:
    """Roll back the deploy in progress; return its number, or 0 if there is none."""
    if (latest := find_in_progress(tx, stack)) is None:
        return 0
    if latest.state is not DeployState.ROLLING_BACK:
        if hazards := list_unaccepted(list_hazards(iter_abort_hazards(tx, latest)), request.Accept):
            raise HazardsNotAccepted(describe_stop(stack, hazards))
        store_revision(tx, latest, fail(latest, ABORTED_BY + (author or "a client"), tx.now_ns))
    return latest.number


def _find_earlier_revision(tx: Transaction, stack: str, number: int) -> StackRevision:
    """Return revision `number`, or by default the revision deployed before the latest change."""
    check_idle(tx, stack)
    revisions, current = list_revisions(tx, stack), take_snapshot(tx, stack, uses_stable_specs=True)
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
