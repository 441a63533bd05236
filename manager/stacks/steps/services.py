"""Write a step's part of the request, and assess the services that a later step will write.

The revision keeps a secret's new value until its step creates a version from it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State
from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.hotfix import is_running_job, list_related_version_ids
from manager.stacks.core.members import take_snapshot, with_network_names
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.credentials.baseline import with_deployed_secrets
from manager.stacks.machine import fail
from manager.stacks.rules import read_revision_rules
from manager.stacks.steps.kind import StepKind
from manager.stacks.write.apply import write_objects
from manager.stacks.write.removal import authorize_writes
from manager.state.core.query import Rows, View
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import DeployStep, StackRevision, StackSnapshot, WatchedService
from manager.state.queries.releases import record_release
from manager.state.queries.revisions import revisions_of
from manager.state.queries.secret_versions import T, get_current_since_ns
from manager.trust.core.checks import record_check
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, ServiceState, StackDeployRequest


def _begin(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Apply a step's writes. Fail the deploy if they are now rejected."""
    admit = partial(authorize_writes, tx, revision, is_undo=False)
    revision, errors = write_step(tx, revision, admit)
    return fail(revision, "; ".join(errors), tx.now_ns) if errors else revision


def _assess(
    state: State, revision: StackRevision, services: list[ServiceProgress], _now_ns: int
) -> list[ServiceProgress]:
    return [*services, *_iter_pending_services(state, revision)]


def _iter_pending_services(state: State, revision: StackRevision) -> Iterator[ServiceProgress]:
    for step in revision.next_steps:
        for pending in step.pending:
            service_state, message = ServiceState.WAITING, f"waits for the phase {step.phase}"
            if _is_inherited_job_running(state, revision, pending):
                service_state = ServiceState.STOPPING
                message = "waits for the end of its earlier run"
            if conflict := _describe_concurrent_change(state, revision, pending):
                service_state, message = ServiceState.SUPERSEDED, conflict
            yield ServiceProgress(pending.id, pending.name, service_state, message)


def _is_inherited_job_running(
    view: View | Transaction, revision: StackRevision, pending: WatchedService
) -> bool:
    """Return whether a superseded deploy's job is still running; an update would kill it."""
    service = view.services.get(pending.id) if pending.name in revision.inherited_names else None
    return service is not None and is_running_job(view, service)


def _describe_concurrent_change(
    view: View | Transaction, revision: StackRevision, pending: WatchedService
) -> str:
    """Describe a concurrent change to a service, which the deploy must not overwrite."""
    service = view.services.find(name=pending.name)
    if not pending.id:
        return "" if service is None else "another command created it"
    if (
        service is None
        or service.id != pending.id
        or service.spec.Labels.get(NAMESPACE_LABEL) != revision.stack
    ):
        return "another command removed it"
    if service.spec_version == pending.spec_version:
        return ""
    if pending.name in revision.inherited_names:
        # Accept any earlier spec: the superseded deploy's update is ongoing, and may roll back.
        is_same = any(
            earlier.meta.created_ns <= revision.meta.created_ns
            and is_same_release(service.spec, earlier.spec)
            for earlier in revisions_of(view, service.id)
        )
    else:
        saved = revision.baseline.services[pending.name]
        is_same = is_same_release(with_network_names(view, service.spec), saved.spec)
    return "" if is_same else "another command updated it"


def write_step(
    tx: Transaction, revision: StackRevision, admit: Callable[[], None] = lambda: None
) -> tuple[StackRevision, list[str]]:
    """Apply the current step's writes atomically; return the revision and any errors."""
    step = revision.step
    if step is None or step.writes is None:
        return revision, []
    changeset = Changeset(
        tx,
        revision.stack,
        read_revision_rules(tx, revision),
        revision.author,
        restores_secrets=step.writes.RestoreSecrets,
        skips_canary=step.writes.SkipCanary,
        pruned_ids=[*revision.pruned_ids],
    )
    planned = [saved.spec for saved in revision.snapshot.services.values()]
    before = take_snapshot(tx, revision.stack, uses_stable_specs=True)
    with changeset.attempt("phase", step.phase):
        writes = _without_rotated(changeset, step.writes, revision.meta.created_ns)
        write_objects(changeset, writes, planned)
        _copy_admission_results(tx, revision, step, changeset.watched)
        if changeset.errors:
            tx.undo()
        admit()
    revision = replace(revision, step=replace(step, writes=None, pending=[], image_checks={}))
    if changeset.errors:
        return revision, changeset.errors
    record_release(tx, revision.number, changeset.watched)
    revision = _with_changes(revision, changeset, before)
    keeps_secrets = step.writes.RestoreSecrets is False
    return with_deployed_secrets(tx, revision) if keeps_secrets else revision, []


def simulate_steps(tx: Transaction, revision: StackRevision) -> list[str]:
    """Dry-run a new revision's steps in order; return the errors of the first step that fails."""
    if not revision.has_pending_writes:
        return []
    while revision.next_steps:
        revision, errors = write_step(tx, revision.advance_to_next_step())
        if errors:
            return [
                f"{error} (this change is applied before the later phases: use two deploys)"
                for error in errors
            ]
    tx.stack_revisions.update(revision)
    return []


def _without_rotated(
    changeset: Changeset, request: StackDeployRequest, since_ns: int
) -> StackDeployRequest:
    """Return the request without the secrets and configs rotated since the deploy started."""

    def is_rotated(rows: Rows[T], name: str) -> bool:
        current = rows.find(name=name)
        return (
            current is not None
            and changeset.owns(current.spec.Labels)
            and get_current_since_ns(current) > since_ns
        )

    tx, spec = changeset.tx, request.Spec
    secrets = [secret for secret in spec.Secrets if not is_rotated(tx.secrets, secret.Name)]
    configs = [config for config in spec.Configs if not is_rotated(tx.configs, config.Name)]
    return replace(request, Spec=replace(spec, Secrets=secrets, Configs=configs))


def _copy_admission_results(
    tx: Transaction, revision: StackRevision, step: DeployStep, written: Iterable[WatchedService]
) -> None:
    """Copy the original request's image checks and confinement to the written services."""
    for watched in written:
        if check := step.image_checks.get(watched.name):
            record_check(tx, watched.id, check)
        if revision.confinement is Confinement.STACK:
            service = tx.services.require(watched.id)
            tx.services.update(replace(service, confinement=revision.confinement))


def _with_changes(
    revision: StackRevision, changeset: Changeset, before: StackSnapshot
) -> StackRevision:
    """Return a revision that waits for a step's changes, and can undo them."""
    tx, baseline = changeset.tx, revision.baseline
    after = take_snapshot(tx, revision.stack, without_ids=revision.pruned_ids)
    names = {watched.name for watched in changeset.watched}
    replaced_ids = {c.id for c in before.contents} - {c.id for c in after.contents}
    replaced_ids.difference_update(revision.pruned_ids)
    # Map these ids to the baseline's versions, which are older if this deploy replaced another.
    replaced_ids = list_related_version_ids(tx, baseline.contents, replaced_ids)
    own_names = names.difference(revision.inherited_names)
    old_services = {name: before.services[name] for name in own_names & before.services.keys()}
    new_services = {name: after.services[name] for name in names & after.services.keys()}
    return replace(
        revision,
        snapshot=replace(after, services=revision.snapshot.services | new_services),
        baseline=replace(
            baseline,
            services=baseline.services | old_services,
            contents=[
                replace(version, replaced_ns=tx.now_ns) if version.id in replaced_ids else version
                for version in baseline.contents
            ],
        ),
        watched=[*revision.watched, *changeset.watched],
        created_ids=[*revision.created_ids, *changeset.created_ids],
    )


STEP: Final = StepKind(begin=_begin, assess=_assess)
