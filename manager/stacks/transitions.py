"""Create the revision for a deploy, and apply the side effects of its state transitions."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from manager.gateway.core.maintenance import list_page_configs
from manager.stacks.core.first_starts import list_interruptions
from manager.stacks.core.history import add_revision, find_matching_revision, trim_history
from manager.stacks.core.hotfix import list_written_services, mark_superseded, take_over
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.started_jobs import describe_completed_jobs
from manager.stacks.credentials.baseline import with_deployed_secrets
from manager.stacks.credentials.secrets import keep_guard_secrets
from manager.stacks.credentials.unfinished import choose_credentials
from manager.stacks.credentials.variables import find_same_code
from manager.stacks.machine import advance, fail, without_next_steps
from manager.stacks.progress.failed_tasks import is_failure
from manager.stacks.progress.watch import begin_watch, end_watch, with_release_checks
from manager.stacks.steps.table import assess_deploy, begin_step, cancel_step, find_work
from manager.stacks.write.apply import apply_baseline
from manager.stacks.write.changeset import Changeset
from manager.stacks.write.removal import authorize_writes, remove_new_services, remove_objects
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from manager.state.queries.releases import record_release
from manager.state.queries.stacks import find_latest, get_defaults
from skep.api.types.stacks import DeployState, FailedTask, WatchState

_ROLLBACK_AUTHOR = "failed deploy"


def start_revision(
    changeset: Changeset, baseline: StackSnapshot, summary: str, deadline_ns: int
) -> StackRevision:
    """Store the revision for a changeset. `baseline` is the stack's state before the changes.

    If other commands changed the stack, that state is recorded first, as a rollback target.
    """
    tx, stack = changeset.tx, changeset.stack
    if (latest := find_latest(tx, stack)) and latest.is_watched:
        reason = "a newer deploy or a rollback has begun"
        store_revision(tx, latest, end_watch(latest, WatchState.CANCELLED, reason, tx.now_ns))
    if replaced := changeset.replaced:
        store_revision(tx, replaced, mark_superseded(replaced, changeset.author, tx.now_ns))
    elif (
        baseline.services
        and changeset.changes
        and find_matching_revision(tx, stack, baseline) is None
    ):
        _record_drift(tx, stack, baseline)
    pending = [service for step in changeset.steps for service in step.pending]
    names = {watched.name for watched in (*changeset.watched, *pending)}
    snapshot = take_snapshot(tx, stack, without_ids=changeset.pruned_ids)
    services = {name: saved for name, saved in baseline.services.items() if name in names}
    revision = StackRevision(
        id="",
        stack=stack,
        author=changeset.author,
        summary=summary,
        snapshot=replace(snapshot, services=(changeset.target or snapshot).services),
        baseline=replace(baseline, services=services),
        watched=changeset.watched,
        created_ids=changeset.created_ids,
        pruned_ids=changeset.pruned_ids,
        progress_ns=tx.now_ns,
        deadline_ns=deadline_ns,
        defaults=changeset.defaults,
        project=changeset.project,
        environment=changeset.environment,
        preview=changeset.preview,
        next_steps=changeset.steps,
        changed_databases=changeset.changed_databases,
    )
    revision = with_release_checks(tx, revision, replaced)
    revision = add_revision(tx, take_over(tx, replaced, revision) if replaced else revision)
    record_release(tx, revision.number, changeset.watched)
    return revision


def _record_drift(tx: Transaction, stack: str, current: StackSnapshot) -> None:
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
        revision = _roll_back(tx, revision)
    if not revision.state.is_final:
        tx.stack_revisions.update(revision)
        return
    if before.state.is_final:  # its watch period has ended
        tx.stack_revisions.update(_without_deploy_state(revision))
        return
    if revision.state is DeployState.DEPLOYED and revision.watch_ns:
        revision = begin_watch(tx, with_deployed_secrets(tx, revision))
    # Update the revision first: its references would block the cleanup from removing secrets.
    stored = tx.stack_revisions.update(_without_deploy_state(revision))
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


def undo_deploy(tx: Transaction, revision: StackRevision) -> Changeset:
    """Undo a deploy, best-effort. New services are removed first, to free ports and host names."""
    remove_new_services(tx, revision)
    changeset = Changeset(
        tx, revision.stack, _ROLLBACK_AUTHOR, admit=partial(authorize_writes, tx, revision)
    )
    changeset.cause = revision.reason if revision.judges_release else ""
    revision = keep_guard_secrets(changeset, revision)
    names = list_written_services(revision)
    written = {name: saved for name, saved in revision.baseline.services.items() if name in names}
    baseline = replace(revision.baseline, services=written)
    apply_baseline(
        changeset, baseline, revision.meta.created_ns, has_succeeded=revision.watch is not None
    )
    changeset.kept_ids |= {config.id for _, config in list_page_configs(tx)}
    return changeset


def with_rollback(revision: StackRevision, changeset: Changeset) -> StackRevision:
    """Return a revision that waits for the writes of `undo_deploy`, and names the kept guards."""
    # A service that has rolled itself back has already put its note into the reason.
    notes = [
        f"{subject}: {note}"
        for subject, note in changeset.notes
        if not (revision.reason.startswith(f"{subject}: ") and note in revision.reason)
    ]
    return replace(
        revision,
        reason="; ".join([revision.reason, *notes]),
        watched=changeset.watched,
        snapshot=StackSnapshot(),
        created_ids=[id_ for id_ in revision.created_ids if id_ not in changeset.kept_ids],
    )


def _roll_back(tx: Transaction, revision: StackRevision) -> StackRevision:
    job_notes = describe_completed_jobs(tx, revision)
    revision, credential_notes = choose_credentials(tx, revision)
    changeset = undo_deploy(tx, revision)
    revision = with_rollback(revision, changeset)
    revision = replace(revision, reason="; ".join([revision.reason, *job_notes, *credential_notes]))
    return fail(revision, "; ".join(changeset.errors), tx.now_ns) if changeset.errors else revision


def _without_deploy_state(revision: StackRevision) -> StackRevision:
    is_deployed = revision.state is DeployState.DEPLOYED
    revision = replace(
        without_next_steps(revision),
        snapshot=revision.snapshot if is_deployed else StackSnapshot(),
        watched=[],
        ready_ids=[],
        pruned_ids=[],
        changed_databases=[],
        keeps_credentials=None,
    )
    if revision.is_watched:  # its rollback needs the rest
        return revision
    return replace(
        revision,
        baseline=StackSnapshot(),
        created_ids=[],
        inherited_names=[],
        entitlements=None,
        known_failures={},
    )
