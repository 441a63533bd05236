"""Plan a stack's deploy, or start it. The leader's loop (loop.py) then advances it."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from manager.access.admission.core.references import check_new_secrets_and_configs
from manager.access.core.view import hide_service_names
from manager.previews.core.admission import check_not_ending
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.env import RolloutsEnv
from manager.secrets.complete_spec import complete_spec, move_options_to_labels
from manager.secrets.sources import find_source
from manager.services.core.backup_settings import list_backup_settings
from manager.stacks.checks.forecast import forecast_changes
from manager.stacks.checks.notes import iter_plan_notes
from manager.stacks.checks.same_node import check_same_node
from manager.stacks.checks.table import add_deploy_hazards, require_acceptance
from manager.stacks.core.admission import check_deadline, check_stack_spec
from manager.stacks.core.digests import compute_keyed_digest
from manager.stacks.core.first_starts import (
    forget_interruptions,
    list_hazard_task_ids,
    list_interrupted_task_ids,
)
from manager.stacks.core.history import (
    check_notes,
    check_source,
    find_matching_revision,
    record_notes,
)
from manager.stacks.core.hotfix import find_in_progress, find_replaced, list_running_jobs
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.shown_notes import mark_new_notes, record_shown_notes
from manager.stacks.credentials.unfinished import record_choice
from manager.stacks.images import StackImages, check_request_images, warn_of_older_nodes
from manager.stacks.plan.order import divide_into_steps
from manager.stacks.request import open_sealed_secrets
from manager.stacks.rules import read_rules
from manager.stacks.steps.services import simulate_steps
from manager.stacks.transitions import start_revision
from manager.stacks.write.apply import apply_spec
from manager.stacks.write.changeset import Changeset, describe_rejection
from manager.stacks.write.data_copies import admit_data_source
from manager.stacks.write.environments import record_environment
from manager.stacks.write.image_volumes import warn_of_unfetched_mounts
from manager.state.core.errors import ChangeTooLarge
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import RolloutState
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.local_images import list_older_node_ids
from manager.state.queries.secret_versions import list_versions
from manager.state.queries.stacks import find_latest
from manager.trust.core.checks import get_policy
from skep.api.access.principal import Principal
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import Conflict, InvalidArgument, PermissionDenied, SkepError, Unavailable
from skep.api.labels.table.rollouts import ROLLOUT_BAKE
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.secrets import SecretSpec
from skep.api.types.stacks import (
    NAMESPACE_LABEL,
    StackChange,
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackSpec,
)

_PLAN_ID_LENGTH: Final = 16
_MAX_SUMMARY_NAMES: Final = 5
_PAST_TENSE: Final = {"create": "created", "update": "updated", "remove": "removed"}


class StackRefused(InvalidArgument):
    """The stack is invalid, and nothing was changed. The message has one line per error."""

    def __init__(self, stack: str, errors: Sequence[str]) -> None:
        super().__init__("\n  ".join([f"stack {stack} was not changed:", *errors]))


class DeployInProgress(Conflict):
    """A stack has only one deploy at a time."""

    def __init__(self, revision: StackRevision, baking_names: Sequence[str] = ()) -> None:
        stack, state = revision.stack, revision.state.replace("_", " ")
        bakes = "".join(
            f". {name} only keeps its old tasks for {ROLLOUT_BAKE.name}: "
            f"`skep rollout complete {name}` ends that now"
            for name in baking_names
        )
        super().__init__(
            f"revision {revision.number} of stack {stack} is still {state}: wait for it with "
            f"`skep stack status --watch {stack}`, or end it with `skep stack rollback {stack}`. "
            "A deploy with --queue waits for it, and one with --replace takes its place; add "
            f"--skip-canary for a hotfix{bakes}"
        )


class JobInProgress(Conflict):
    """A deploy cannot be replaced in the middle of a job, such as a migration."""

    def __init__(self, revision: StackRevision, jobs: Sequence[str]) -> None:
        super().__init__(
            f"revision {revision.number} of stack {revision.stack} is still running the job "
            f"{jobs[0]}: try again after its end, or stop it with `skep stack rollback "
            f"{revision.stack}`"
        )


async def plan_stack(env: RolloutsEnv, request: StackDeployRequest) -> StackPlan:
    """Return a deploy's changes and errors, without applying it. Errors: InvalidArgument."""
    request = await _prepare_request(env, request)
    plan = await _plan(env, request, await check_request_images(env, request))
    view = env.store.view()
    try:
        check_idle(view, request.Spec.Name, may_replace=bool(find_replaced(view, request)))
    except (DeployInProgress, JobInProgress) as error:
        if not read_rules(view, plan.Stack, plan.Defaults).refuses_plans_during_deploys:
            plan = replace(plan, Warnings=[error.message, *plan.Warnings])
        else:
            plan = replace(plan, Errors=[error.message, *plan.Errors])
    if env.rights is UNRESTRICTED:
        return plan
    return replace(plan, Errors=[hide_service_names(e, view, env.rights) for e in plan.Errors])


async def _prepare_request(env: RolloutsEnv, request: StackDeployRequest) -> StackDeployRequest:
    """Validate a request, and fetch any missing secret values from their sources."""
    stack = request.Spec
    check_stack_spec(stack)
    check_notes(request.Message, request.Commit, request.CheckoutCommit)
    check_source(request.PromotedFrom)
    check_deadline(request.Deadline)
    request, errors = await open_sealed_secrets(env, request)
    if errors:
        raise StackRefused(stack.Name, errors)
    stack = request.Spec
    request = admit_data_source(env.store.view(), env.rights, request)
    if env.rights is not UNRESTRICTED:
        _authorize_secret_access(env.store.view(), env.rights, stack)
        await _preauthorize(env, request)
    if not any(secret.Driver for secret in stack.Secrets):
        return request
    view = await env.store.read_current()
    secrets, errors = [], []
    for secret in stack.Secrets:
        spec = replace(secret, Labels={**secret.Labels, NAMESPACE_LABEL: stack.Name})
        try:
            secrets.append(await complete_spec(env, spec, view.secrets.find(name=spec.Name)))
        except (Unavailable, PermissionDenied):
            raise
        except SkepError as error:
            errors.append(describe_rejection("secret", spec.Name, error))
    if errors:
        raise StackRefused(stack.Name, errors)
    return replace(request, Spec=replace(stack, Secrets=secrets))


def _authorize_secret_access(view: View, rights: Rights, stack: StackSpec) -> None:
    """Deny access to other scopes' secrets and configs: a plan would confirm guessed values.

    Errors:  PermissionDenied.
    """
    for name in (secret.Name for secret in stack.Secrets):
        for secret in (*view.secrets.by(name=name), *list_versions(view.secrets, name)):
            rights.require("update", "secret", get_owner(secret), name)
    for name in (config.Name for config in stack.Configs):
        for config in (*view.configs.by(name=name), *list_versions(view.configs, name)):
            rights.require("update", "config", get_owner(config), name)
    for spec in stack.Services:
        labels = {**spec.Labels, NAMESPACE_LABEL: stack.Name}
        check_new_secrets_and_configs(view, rights, replace(spec, Labels=labels))


async def _preauthorize(env: RolloutsEnv, request: StackDeployRequest) -> None:
    """Authorize a restricted deploy before it reaches Vault or a registry. Errors: Forbidden."""
    stack = request.Spec
    sources = filter(None, map(find_source, stack.Secrets))
    if get_policy(env.store.view()) is None and not any(source.is_synced for source in sources):
        return
    secrets = [*map(_complete_for_dry_run, stack.Secrets)]
    await _plan(env, replace(request, Spec=replace(stack, Secrets=secrets)), StackImages({}))


def _complete_for_dry_run(spec: SecretSpec) -> SecretSpec:
    """Return the result of `complete_spec`, but with a placeholder for a source's value."""
    with suppress(InvalidSpec):  # the deploy reports it with the stack's other errors
        spec = move_options_to_labels(spec)
    source = find_source(spec)
    return spec if source is None or source.fetch is None else replace(spec, Data=b"-")


async def _plan(env: RolloutsEnv, request: StackDeployRequest, images: StackImages) -> StackPlan:
    older_ids = set(list_older_node_ids(env.store.view().unfiltered))
    try:
        return await env.store.dry_run(
            lambda tx: _simulate_deploy(
                tx, request, images, env.rollout_collector(), older_ids, env.rights
            )
        )
    except ChangeTooLarge as error:
        raise InvalidArgument(
            f"stack {request.Spec.Name} is too large for one deploy ({error.message}): split it, "
            "or make large secrets and configs external"
        ) from error


async def deploy_stack(
    env: RolloutsEnv, request: StackDeployRequest, principal: Principal
) -> StackDeployResponse:
    """Write all of a stack's changes and its new revision, or nothing.

    Errors:  StackRefused, HazardsNotAccepted, InvalidArgument, DeployInProgress, JobInProgress;
             Conflict if the plan is outdated.
    """
    stack = request.Spec.Name
    request = await _prepare_request(env, request)
    images = await check_request_images(env, request)
    # The response has the plan's hazards, which may lack a later interruption.
    interrupted_ids = list_interrupted_task_ids(env.store.view())
    plan = await _plan(env, request, images)

    def change(tx: Transaction) -> StackDeployResponse:
        check_idle(tx, stack, may_replace=bool(find_replaced(tx, request)))
        if plan.Errors:
            raise StackRefused(stack, plan.Errors)
        images.check_image_unchanged(tx)
        changeset = Changeset(tx, stack, principal.author, env.rollout_collector())
        baseline = take_snapshot(tx, stack, uses_stable_specs=True)
        backups = list_backup_settings(tx)
        with tx.savepoint():
            applied_request = apply_spec(changeset, images.pin_request(request))
            images.record(changeset)
            warn_of_unfetched_mounts(changeset)
            add_deploy_hazards(changeset, request, baseline, backups, env.rights)
            shown_ids = interrupted_ids & list_hazard_task_ids(tx, stack)
            phases = divide_into_steps(changeset, applied_request, baseline)
        plan_id = _compute_plan_id(changeset, request)
        if request.PlanID not in ("", plan_id):
            raise Conflict(
                f"stack {stack} or its file has changed since plan {request.PlanID}: plan again"
            )
        require_acceptance(changeset, plan.Hazards, request.Accept)
        forget_interruptions(tx, shown_ids)
        response = commit_changes(
            changeset, baseline, _summarize(changeset.changes), request.Deadline
        )
        record_environment(changeset)
        if request.RestoreSecrets is False:
            record_choice(tx, stack, restores_secrets=False)
        response = replace(
            response, Hazards=plan.Hazards, Defaults=changeset.defaults, Phases=phases
        )
        response = record_notes(tx, stack, replace(response, Notes=plan.Notes), request)
        if request.ShowsNotes:
            record_shown_notes(tx, stack, plan.Notes)
        return replace(response, Changes=plan.Changes) if plan_id == plan.ID else response

    return await env.store.update(change)


def _simulate_deploy(
    tx: Transaction,
    request: StackDeployRequest,
    images: StackImages,
    collector: RolloutCollector | None,
    older_ids: set[str],
    rights: Rights | Unrestricted,
) -> StackPlan:
    stack = request.Spec.Name
    changeset = Changeset(tx, stack, "", collector)
    baseline = take_snapshot(tx, stack, uses_stable_specs=True)
    backups = list_backup_settings(tx)
    with tx.savepoint():
        applied_request = apply_spec(changeset, images.pin_request(request))
        images.record(changeset)
        warn_of_older_nodes(changeset, older_ids)
        warn_of_unfetched_mounts(changeset)
        check_same_node(changeset, baseline)
        if changeset.rules.pins_volumes:
            changeset.plan_notes += iter_plan_notes(tx, stack, changeset.pruned_ids)
        changes = forecast_changes(changeset)
        add_deploy_hazards(changeset, request, baseline, backups, rights)
        phases = divide_into_steps(changeset, applied_request, baseline)
    plan_id = _compute_plan_id(changeset, request)
    notes = [*request.Notes, *changeset.plan_notes]
    notes = mark_new_notes(tx, stack, notes, has_changes=bool(changes))
    # Write the revision and all steps too, so that the size limit and authorization cover them.
    revision = start_revision(changeset, baseline, "", request.Deadline)
    changeset.errors += simulate_steps(tx, revision)
    return StackPlan(
        Stack=stack,
        ID=plan_id,
        Changes=changes,
        Warnings=[*dict.fromkeys(changeset.warnings)],
        Errors=changeset.errors,
        Hazards=changeset.list_hazards(),
        Defaults=changeset.defaults,
        Phases=phases,
        Notes=notes,
    )


def commit_changes(
    changeset: Changeset, baseline: StackSnapshot, summary: str, deadline_ns: int
) -> StackDeployResponse:
    """Start a revision for a changeset, unless nothing changes. Errors: StackRefused."""
    if changeset.errors:
        raise StackRefused(changeset.stack, changeset.errors)
    warnings = [*dict.fromkeys(changeset.warnings)]
    latest = find_latest(changeset.tx, changeset.stack)
    is_current = latest is find_matching_revision(changeset.tx, changeset.stack, baseline)
    is_unchanged = is_current and not changeset.changes and not changeset.watched
    if latest is not None and is_unchanged and latest.defaults is changeset.defaults:
        return StackDeployResponse(Revision=latest.number, IsUnchanged=True, Warnings=warnings)
    revision = start_revision(changeset, baseline, summary, deadline_ns)
    return StackDeployResponse(
        Revision=revision.number, Changes=changeset.changes, Warnings=warnings
    )


def check_idle(tx: View | Transaction, stack: str, *, may_replace: bool = False) -> None:
    """Check that a deploy may start. Errors: DeployInProgress, JobInProgress, Conflict."""
    check_not_ending(tx, stack)
    running = find_in_progress(tx, stack)
    if running is not None and not may_replace:
        baking_names = [
            watched.name
            for watched in running.watched
            if (rollout := tx.rollouts.get(watched.id)) and rollout.state is RolloutState.BAKING
        ]
        raise DeployInProgress(running, baking_names)
    if running is not None and (jobs := list_running_jobs(tx, running)):
        raise JobInProgress(running, jobs)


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
