"""Plan a stack's deploy, start it, or start a rollback. The leader's loop does the rest."""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from api.access.principal import Principal
from api.access.unrestricted import UNRESTRICTED
from api.cluster_errors import InvalidSpec
from api.errors import Conflict, InvalidArgument, NotFound, PermissionDenied, SkepError, Unavailable
from api.types.secrets import SecretSpec
from api.types.stacks import (
    ABORTED_BY,
    NAMESPACE_LABEL,
    DeployState,
    StackChange,
    StackDefaults,
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackPlan,
    StackRollbackRequest,
    TaskForecast,
)
from api.types.tasks import TaskState
from manager.cluster.env import ClusterEnv
from manager.core.objects.stack import StackRevision, StackSnapshot
from manager.core.objects.task import Task
from manager.core.orchestrator.immediate import make_immediate
from manager.core.store.errors import ChangeTooLarge
from manager.core.store.query import View
from manager.core.store.transaction import Transaction
from manager.gateway.core.monitor import RolloutMonitor
from manager.inventory.core.hazards import list_data_hazards
from manager.secrets.generate.core.settings import is_generated
from manager.secrets.source_specs import complete_spec, move_options_to_labels
from manager.stacks.apply import apply_snapshot, apply_spec
from manager.stacks.changeset import Changeset, describe_fault
from manager.stacks.core.admission import check_deadline, check_stack_spec
from manager.stacks.core.history import find_latest, find_matching, list_revisions
from manager.stacks.core.hotfix import find_in_progress, list_running_jobs
from manager.stacks.core.machine import fail
from manager.stacks.core.members import list_services, take_snapshot
from manager.stacks.core.notes import check_notes, record_notes
from manager.stacks.core.rollbacks import (
    ROLLBACK_SUMMARY,
    iter_removals,
    list_predecessors,
    reword_contents,
)
from manager.stacks.core.trial import forecast_tasks
from manager.stacks.credentials import keep_deployed_secrets
from manager.stacks.downtime import list_downtime_hazards
from manager.stacks.images import StackImages, check_request_images, check_snapshot_images
from manager.stacks.phases import divide_into_steps, rehearse_steps
from manager.stacks.transitions import start_revision, store_revision, undo_deploy
from manager.trust.core.checks import get_policy
from vault.core.sources import is_synced

_PLAN_ID_LENGTH: Final = 16
_SUMMARY_NAMES: Final = 5
_PAST_TENSE: Final = {"create": "created", "update": "updated", "remove": "removed"}


class StackRefused(InvalidArgument):
    """The stack has faults, and nothing was changed. The message has one line for each."""

    def __init__(self, stack: str, faults: Sequence[str]) -> None:
        super().__init__("\n  ".join([f"stack {stack} was not changed:", *faults]))


class DeployInProgress(Conflict):
    """A stack has only one deploy at a time."""

    def __init__(self, revision: StackRevision) -> None:
        stack, state = revision.stack, revision.state.replace("_", " ")
        super().__init__(
            f"revision {revision.number} of stack {stack} is still {state}: wait for it with "
            f"`skep stack status --watch {stack}`, or end it with `skep stack rollback {stack}`. "
            "A deploy with --queue waits for it, and one with --replace takes its place; add "
            "--skip-canary for a hotfix"
        )


class JobInProgress(Conflict):
    """A deploy cannot be replaced in the middle of a job, such as a migration."""

    def __init__(self, revision: StackRevision, jobs: Sequence[str]) -> None:
        super().__init__(
            f"revision {revision.number} of stack {revision.stack} is still running the job "
            f"{jobs[0]}: try again after its end, or stop it with `skep stack rollback "
            f"{revision.stack}`"
        )


async def plan_stack(env: ClusterEnv, request: StackDeployRequest) -> StackPlan:
    """Return the changes and faults of a deploy, and change nothing. Errors: InvalidArgument."""
    request = await _prepare_request(env, request)
    plan = await _plan(env, request, await check_request_images(env, request))
    try:
        _check_idle(env.store.view(), request.Spec.Name, may_replace=request.Replace)
    except (DeployInProgress, JobInProgress) as error:
        plan = replace(plan, Errors=[error.message, *plan.Errors])
    if env.rights is UNRESTRICTED:
        return plan
    from manager.access.core.redaction import hide_service_names  # noqa: PLC0415 - mostly off

    view = env.store.view()
    return replace(plan, Errors=[hide_service_names(e, view, env.rights) for e in plan.Errors])


async def _prepare_request(env: ClusterEnv, request: StackDeployRequest) -> StackDeployRequest:
    """Check a request, and get the values of the secrets that have a source and need one."""
    stack = request.Spec
    check_stack_spec(stack)
    check_notes(request.Message, request.Commit, request.CheckoutCommit)
    check_deadline(request.Deadline)
    if env.rights is not UNRESTRICTED:
        from manager.access.admission import trials  # noqa: PLC0415 - off in most clusters

        trials.try_stack_contents(env.store.view(), env.rights, stack)
        await _try_without_requests(env, request)
    if not any(secret.Driver for secret in stack.Secrets):
        return request
    view = await env.store.read_current()
    secrets, faults = [], []
    for secret in stack.Secrets:
        spec = replace(secret, Labels={**secret.Labels, NAMESPACE_LABEL: stack.Name})
        try:
            secrets.append(await complete_spec(env, spec, view.secrets.find(name=spec.Name)))
        except (Unavailable, PermissionDenied):
            raise
        except SkepError as error:
            faults.append(describe_fault("secret", spec.Name, error))
    if faults:
        raise StackRefused(stack.Name, faults)
    return replace(request, Spec=replace(stack, Secrets=secrets))


async def _try_without_requests(env: ClusterEnv, request: StackDeployRequest) -> None:
    """Judge a restricted user's deploy before it reaches Vault or a registry. Errors: Forbidden."""
    stack = request.Spec
    if get_policy(env.store.view()) is None and not any(map(is_synced, stack.Secrets)):
        return
    secrets = [*map(_complete_for_trial, stack.Secrets)]
    await _plan(env, replace(request, Spec=replace(stack, Secrets=secrets)), StackImages({}))


def _complete_for_trial(spec: SecretSpec) -> SecretSpec:
    """Return the result of `complete_spec`, but with a placeholder for a source's value."""
    with suppress(InvalidSpec):  # the deploy reports it among the stack's faults
        spec = move_options_to_labels(spec)
    return replace(spec, Data=b"-") if is_synced(spec) or is_generated(spec) else spec


async def _plan(env: ClusterEnv, request: StackDeployRequest, images: StackImages) -> StackPlan:
    try:
        return await env.store.dry_run(
            lambda tx: _try_deploy(tx, request, images, env.rollout_monitor())
        )
    except ChangeTooLarge as error:
        raise InvalidArgument(
            f"stack {request.Spec.Name} is too large for one deploy ({error.message}): split it, "
            "or make large secrets and configs external"
        ) from error


async def deploy_stack(
    env: ClusterEnv, request: StackDeployRequest, principal: Principal
) -> StackDeployResponse:
    """Write all of a stack's changes and its new revision, or nothing.

    Errors:  StackRefused, InvalidArgument, DeployInProgress, JobInProgress; Conflict if the plan
             is outdated.
    """
    stack = request.Spec.Name
    request = await _prepare_request(env, request)
    images = await check_request_images(env, request)
    plan = await _plan(env, request, images)

    def change(tx: Transaction) -> StackDeployResponse:
        _check_idle(tx, stack, may_replace=request.Replace)
        if plan.Errors:
            raise StackRefused(stack, plan.Errors)
        images.check_kept(tx)
        changeset = Changeset(tx, stack, principal.author, env.rollout_monitor())
        baseline = take_snapshot(tx, stack, uses_stable_side=True)
        with tx.savepoint():
            written = apply_spec(changeset, images.pin_request(request))
            images.record(changeset)
            phases = divide_into_steps(changeset, written, baseline)
        plan_id = _compute_plan_id(changeset)
        if request.PlanID not in ("", plan_id):
            raise Conflict(
                f"stack {stack} or its file has changed since plan {request.PlanID}: plan again"
            )
        response = _commit(changeset, baseline, _summarize(changeset.changes), request.Deadline)
        if request.RestoreSecrets is False:
            keep_deployed_secrets(tx, stack)
        response = replace(response, Hazards=plan.Hazards, Defaults=changeset.defaults)
        response = replace(response, Phases=phases)
        response = record_notes(tx, stack, response, request)
        return replace(response, Changes=plan.Changes) if plan_id == plan.ID else response

    return await env.store.update(change)


async def plan_rollback(
    env: ClusterEnv, stack: str, request: StackRollbackRequest
) -> StackRollbackPlan:
    """Return the changes and faults of a rollback. Errors: NotFound, DeployInProgress."""
    check_deadline(request.Deadline)
    trial = partial(_try_rollback, stack=stack, request=request)
    snapshot, plan = await env.store.dry_run(partial(trial, images=StackImages({})))
    if not plan.IsAborted:
        images = await check_snapshot_images(env, snapshot)
        _, plan = await env.store.dry_run(partial(trial, images=images))
    if env.rights is UNRESTRICTED:
        return plan
    from manager.access.core.redaction import hide_service_names  # noqa: PLC0415 - mostly off

    hide = partial(hide_service_names, state=env.store.view(), rights=env.rights)
    return replace(plan, Warnings=[*map(hide, plan.Warnings)], Errors=[*map(hide, plan.Errors)])


async def roll_back_stack(
    env: ClusterEnv, stack: str, request: StackRollbackRequest, principal: Principal
) -> StackDeployResponse:
    """Deploy an earlier revision again. Without a number, undo a deploy in progress instead.

    Errors:  NotFound, StackRefused, InvalidArgument, DeployInProgress.
    """
    check_deadline(request.Deadline)
    check_notes(request.Message)
    snapshot, plan = await env.store.dry_run(
        lambda tx: _try_rollback(tx, stack, request, StackImages({}))
    )
    images = await check_snapshot_images(env, snapshot)

    def change(tx: Transaction) -> StackDeployResponse:
        if request.RestoreSecrets is False:
            keep_deployed_secrets(tx, stack)
        if not request.Revision and (number := _abort(tx, stack, principal.author)):
            _hurry(tx, stack, request)
            hazards = plan.Hazards if plan.IsAborted else []
            return StackDeployResponse(
                Revision=number, IsAborted=True, Hazards=hazards, Defaults=plan.Defaults
            )
        _check_idle(tx, stack)
        if plan.Errors:
            raise StackRefused(stack, plan.Errors)
        changeset = Changeset(tx, stack, principal.author, restores_secrets=request.RestoreSecrets)
        baseline = take_snapshot(tx, stack, uses_stable_side=True)
        target = _find_rollback_target(tx, stack, request.Revision, baseline)
        if target.snapshot != snapshot:
            raise Conflict(f"stack {stack} has changed during the request: try again")
        apply_snapshot(changeset, images.pin_snapshot(snapshot))
        _hurry(tx, stack, request)
        images.record(changeset)
        summary = f"{ROLLBACK_SUMMARY}{target.number}"
        response = _commit(changeset, baseline, summary, request.Deadline)
        changes = reword_contents(response.Changes, changeset.defaults)
        return replace(response, Changes=changes, Hazards=plan.Hazards, Defaults=changeset.defaults)

    return await env.store.update(lambda tx: record_notes(tx, stack, change(tx), request))


def _try_deploy(
    tx: Transaction,
    request: StackDeployRequest,
    images: StackImages,
    monitor: RolloutMonitor | None,
) -> StackPlan:
    stack = request.Spec.Name
    changeset = Changeset(tx, stack, "", monitor)
    baseline = take_snapshot(tx, stack, uses_stable_side=True)
    with tx.savepoint():
        written = apply_spec(changeset, images.pin_request(request))
        images.record(changeset)
        changes = _forecast_changes(changeset)
        phases = divide_into_steps(changeset, written, baseline)
    plan_id = _compute_plan_id(changeset)
    # The revision and the writes of all steps count towards the size limit, and need the rights.
    revision = start_revision(changeset, baseline, "", request.Deadline)
    changeset.faults += rehearse_steps(tx, revision)
    return StackPlan(
        Stack=stack,
        ID=plan_id,
        Changes=changes,
        Warnings=[*dict.fromkeys(changeset.warnings)],
        Errors=changeset.faults,
        Hazards=changeset.list_hazards(),
        Defaults=changeset.defaults,
        Phases=phases,
    )


def _try_rollback(
    tx: Transaction, stack: str, request: StackRollbackRequest, images: StackImages
) -> tuple[StackSnapshot, StackRollbackPlan]:
    """Return a rollback's target and plan. Errors: NotFound, DeployInProgress."""
    latest = find_latest(tx, stack)
    if latest is not None and not latest.state.is_final and not request.Revision:
        return StackSnapshot(), _try_abort(tx, stack, request)
    _check_idle(tx, stack)
    changeset = Changeset(tx, stack, "", restores_secrets=request.RestoreSecrets)
    present = take_snapshot(tx, stack, uses_stable_side=True)
    target = _find_rollback_target(tx, stack, request.Revision, present)
    apply_snapshot(changeset, images.pin_snapshot(target.snapshot))
    _hurry(tx, stack, request)
    images.record(changeset)
    return target.snapshot, _to_rollback_plan(changeset, target.number)


def _try_abort(tx: Transaction, stack: str, request: StackRollbackRequest) -> StackRollbackPlan:
    """Plan to undo the deploy in progress. That is never refused, so its faults are warnings."""
    if request.RestoreSecrets is False:
        keep_deployed_secrets(tx, stack)
    revision = find_latest(tx, stack)
    assert revision is not None
    if revision.state is DeployState.ROLLING_BACK:
        return StackRollbackPlan(
            Stack=stack, Revision=revision.number, IsAborted=True, Defaults=revision.defaults
        )
    removals = [*iter_removals(tx, revision)]
    changeset = undo_deploy(tx, revision)
    _hurry(tx, stack, request)
    plan = _to_rollback_plan(changeset, revision.number)
    return replace(
        plan,
        IsAborted=True,
        Changes=[*plan.Changes, *removals],
        Warnings=[*plan.Warnings, *plan.Errors],
        Errors=[],
    )


def _hurry(tx: Transaction, stack: str, request: StackRollbackRequest) -> None:
    """Make the running rollbacks of a stack's services immediate, if the request says so."""
    for service in list_services(tx, stack) if request.Immediate else ():
        if (immediate := make_immediate(service)) is not service:
            tx.services.update(immediate)


def _to_rollback_plan(changeset: Changeset, number: int) -> StackRollbackPlan:
    changes = _forecast_changes(changeset)
    return StackRollbackPlan(
        Stack=changeset.stack,
        Revision=number,
        Changes=reword_contents(changes, changeset.defaults),
        Warnings=[*dict.fromkeys(changeset.warnings)],
        Errors=changeset.faults,
        Hazards=changeset.list_hazards(),
        Defaults=changeset.defaults,
    )


def _forecast_changes(changeset: Changeset) -> list[StackChange]:
    """Return the changes, each service's with its effect on the tasks."""
    tx = changeset.tx
    forecasts = _try_scheduler(changeset)
    changeset.hazards += list_downtime_hazards(changeset, forecasts)
    for service in filter(None, map(tx.services.get, changeset.pruned_ids)):
        live = sum(map(_is_live, tx.tasks.by(service=service.id)))
        forecasts[service.spec.Name] = TaskForecast(Stopped=live)
    return [
        replace(change, Tasks=forecasts.get(change.Name)) if change.Kind == "service" else change
        for change in changeset.changes
    ]


def _try_scheduler(changeset: Changeset) -> dict[str, TaskForecast]:
    """Return the forecast for each changed service, and add a fault for tasks without a node."""
    tx = changeset.tx
    placed: list[Task] = []
    services = [tx.services.require(watched.id) for watched in changeset.watched]
    forecasts = forecast_tasks(tx, services, placed.append)
    if changeset.defaults is StackDefaults.V0_3:  # later defaults give all data a home
        kept = [s for s in list_services(tx, changeset.stack) if s.id not in changeset.pruned_ids]
        changeset.hazards += list_data_hazards(tx, kept, placed)
    for name, forecast in forecasts.items():
        for reason, count in forecast.Unplaced.items():
            tasks = "1 task" if count == 1 else f"{count} tasks"
            changeset.faults.append(f"service {name}: {tasks} would find no node: {reason}")
    return forecasts


def _is_live(task: Task) -> bool:
    return task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING


def _commit(
    changeset: Changeset, baseline: StackSnapshot, summary: str, deadline_ns: int
) -> StackDeployResponse:
    if changeset.faults:
        raise StackRefused(changeset.stack, changeset.faults)
    warnings = [*dict.fromkeys(changeset.warnings)]
    latest = find_latest(changeset.tx, changeset.stack)
    is_current = latest is find_matching(changeset.tx, changeset.stack, baseline)
    is_unchanged = is_current and not changeset.changes and not changeset.watched
    if latest is not None and is_unchanged and latest.defaults is changeset.defaults:
        return StackDeployResponse(Revision=latest.number, IsUnchanged=True, Warnings=warnings)
    revision = start_revision(changeset, baseline, summary, deadline_ns)
    return StackDeployResponse(
        Revision=revision.number, Changes=changeset.changes, Warnings=warnings
    )


def _check_idle(tx: View | Transaction, stack: str, *, may_replace: bool = False) -> None:
    running = find_in_progress(tx, stack)
    if running is not None and not may_replace:
        raise DeployInProgress(running)
    if running is not None and (jobs := list_running_jobs(tx, running)):
        raise JobInProgress(running, jobs)


def _abort(tx: Transaction, stack: str, author: str) -> int:
    """Roll back the deploy in progress; return its number, or 0 if there is none."""
    latest = find_latest(tx, stack)
    if latest is None or latest.state.is_final:
        return 0
    if latest.state is not DeployState.ROLLING_BACK:
        store_revision(tx, latest, fail(latest, ABORTED_BY + (author or "a client"), tx.now_ns))
    return latest.number


def _find_rollback_target(
    tx: Transaction, stack: str, number: int, present: StackSnapshot
) -> StackRevision:
    """Return revision `number`, or else the one that the last deploy or other change replaced."""
    revisions = list_revisions(tx, stack)
    if not revisions:
        raise NotFound(f"stack {stack} has no history: only `skep stack deploy` records one")
    deployed = [revision for revision in revisions if revision.state is DeployState.DEPLOYED]
    is_current = revisions[-1] is find_matching(tx, stack, present)
    earlier = list_predecessors(deployed) if is_current else deployed
    candidates = [r for r in deployed if r.number == number] if number else earlier
    if not candidates:
        wanted = f"revision {number}" if number else "earlier revision"
        raise NotFound(
            f"stack {stack} has no {wanted} that was deployed: see `skep stack history {stack}`"
        )
    return candidates[-1]


def _compute_plan_id(changeset: Changeset) -> str:
    """Return a digest of the changes, and of the revision that they are based on."""
    tx = changeset.tx
    latest = find_latest(tx, changeset.stack)
    content = msgspec.json.encode([changeset.stack, latest and latest.number, changeset.changes])
    if changeset.defaults is StackDefaults.V0_3:
        return hashlib.sha256(content).hexdigest()[:_PLAN_ID_LENGTH]
    # The id goes into logs that lack the values of variables, and must not help to guess them.
    key = "".join(cluster.root.key or cluster.root.manager_token for cluster in tx.clusters)
    return hmac.new(key.encode(), content, "sha256").hexdigest()[:_PLAN_ID_LENGTH]


def _summarize(changes: Sequence[StackChange]) -> str:
    parts = []
    for action, verb in _PAST_TENSE.items():
        names = [change.Name for change in changes if change.Action == action]
        more = f" and {len(names) - _SUMMARY_NAMES} more" if len(names) > _SUMMARY_NAMES else ""
        parts += [f"{verb} {', '.join(names[:_SUMMARY_NAMES])}{more}"] if names else []
    return "; ".join(parts) or "recorded the stack as it was running"
