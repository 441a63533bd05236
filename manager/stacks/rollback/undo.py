"""Undo a deploy in one transaction: after its failure, on request, or in its watch period."""

from __future__ import annotations

from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.gateway.core.maintenance import list_page_configs
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.started_jobs import describe_completed_jobs
from manager.stacks.credentials.unproven import describe_kept_credentials
from manager.stacks.machine import fail
from manager.stacks.rollback.table import RollbackCause
from manager.stacks.rollback.target import Target, build_target
from manager.stacks.rules import read_revision_rules
from manager.stacks.write.apply import apply_baseline
from manager.stacks.write.removal import authorize_writes, remove_new_services
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, StackSnapshot
from skep.process.times import SECOND_NS

_AUTHOR: Final = "failed deploy"
_NOTHING_TO_UNDO: Final = (
    "the release changed only secrets, counts or guards, which a rollback keeps"
)


def undo_failed_deploy(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Undo an unfinished deploy as far as possible, and return a revision that waits for that."""
    job_notes = describe_completed_jobs(tx, revision)
    changeset, target = write_undo(tx, revision, RollbackCause.UNFINISHED_DEPLOY)
    revision = _with_rollback(changeset, target)
    reason = "; ".join([revision.reason, *job_notes, *target.credential_notes])
    revision = replace(revision, reason=reason)
    return fail(revision, "; ".join(changeset.errors), tx.now_ns) if changeset.errors else revision


def undo_watched_release(tx: Transaction, revision: StackRevision, reason: str) -> str:
    """Undo a whole release; or change nothing, since it serves, and return the obstacle."""
    elapsed_s = (tx.now_ns - revision.progress_ns) // SECOND_NS
    elapsed = f"{elapsed_s} s" if elapsed_s < 120 else f"{elapsed_s // 60} min"
    if read_revision_rules(tx, revision).keeps_variables:
        reason = "; ".join(filter(None, (reason, describe_kept_credentials(tx, revision))))
    reason = "; ".join([reason, *describe_completed_jobs(tx, revision)])
    failed = replace(fail(revision, f"{elapsed} after its deploy: {reason}", tx.now_ns), step=None)
    with tx.savepoint():
        has_new_services = any(map(tx.services.get, failed.created_ids))
        changeset, target = write_undo(tx, failed, RollbackCause.WATCH_PERIOD)
        if changeset.errors or not (changeset.changes or has_new_services):
            tx.undo()
            return "; ".join(changeset.errors) or _NOTHING_TO_UNDO
    tx.stack_revisions.update(_with_rollback(changeset, target))
    return ""


def write_undo(
    tx: Transaction, revision: StackRevision, cause: RollbackCause
) -> tuple[Changeset, Target]:
    """Write the target of a deploy's rollback. A refused object does not stop the others."""
    changeset = Changeset(
        tx,
        revision.stack,
        read_revision_rules(tx, revision),
        _AUTHOR,
        cause=revision.reason if revision.judges_release else "",
        admit=partial(authorize_writes, tx, revision),
    )
    # The target needs the results of the new jobs, and the writes need the new services' ports.
    target = build_target(changeset, revision, cause)
    remove_new_services(tx, revision)
    apply_baseline(changeset, target.snapshot, revision.meta.created_ns)
    page_ids = {config.id for _, config in list_page_configs(tx)}
    return changeset, replace(target, kept_ids=target.kept_ids | page_ids)


def _with_rollback(changeset: Changeset, target: Target) -> StackRevision:
    revision = target.release
    # A service that has rolled itself back has already put its note into the reason.
    notes = [
        note.text
        for note in target.notes
        if not (revision.reason.startswith(f"{note.subject}: ") and note.message in revision.reason)
    ]
    return replace(
        revision,
        reason="; ".join([revision.reason, *notes]),
        watched=changeset.watched,
        snapshot=StackSnapshot(),
        created_ids=[id_ for id_ in revision.created_ids if id_ not in target.kept_ids],
    )
