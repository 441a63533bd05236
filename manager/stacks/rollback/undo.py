"""Carry out the verdict of a watch period (core/watch.py): end it, or roll the release back."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.kept_secrets import with_current_secrets
from manager.orchestrator.core.updater import has_unfinished_update
from manager.stacks.checks.credentials import describe_kept_credentials
from manager.stacks.core.started_jobs import describe_completed_jobs
from manager.stacks.credentials.baseline import with_deployed_secrets
from manager.stacks.credentials.secrets import keep_credentials
from manager.stacks.machine import fail
from manager.stacks.progress.watch import WatchVerdict, end_watch
from manager.stacks.rules import read_revision_rules
from manager.stacks.transitions import store_revision, undo_deploy, with_rollback
from manager.stacks.write.changeset import Changeset
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import SavedService, StackRevision
from skep.api.labels.guards import copy_guard
from skep.api.labels.http_options import list_guards
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import FailedTask, WatchState
from skep.process.times import SECOND_NS

_NOTHING_TO_UNDO: Final = (
    "the release changed only secrets, counts or guards, which a rollback keeps"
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
        obstacle = _roll_back(tx, ended, verdict.reason)
        if not obstacle:
            return
        reason = f"{verdict.reason}; it was not rolled back: {obstacle}"
        ended = end_watch(ended, verdict.state, reason, tx.now_ns)
    store_revision(tx, revision, ended)


def _roll_back(tx: Transaction, revision: StackRevision, reason: str) -> str:
    """Start a rollback of the whole release; or change nothing, and return the obstacle.

    A failed deploy is undone as far as possible, but this release serves, and is whole.
    """
    elapsed_s = (tx.now_ns - revision.progress_ns) // SECOND_NS
    elapsed = f"{elapsed_s} s" if elapsed_s < 120 else f"{elapsed_s // 60} min"
    if read_revision_rules(tx, revision).keeps_variables:
        reason = "; ".join(filter(None, (reason, describe_kept_credentials(tx, revision))))
    reason = "; ".join([reason, *describe_completed_jobs(tx, revision)])
    failed = fail(revision, f"{elapsed} after its deploy: {reason}", tx.now_ns)
    failed = _keep_later_changes(tx, replace(failed, step=None))
    with tx.savepoint():
        has_new_services = any(map(tx.services.get, failed.created_ids))
        changeset = undo_deploy(tx, failed)
        if changeset.errors or not (changeset.changes or has_new_services):
            tx.undo()
            return "; ".join(changeset.errors) or _NOTHING_TO_UNDO
    tx.stack_revisions.update(with_rollback(failed, changeset))
    return ""


def _keep_later_changes(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Return a revision whose baseline has the present credentials, and the later settings.

    The deploy has succeeded, so the passwords that it has replaced may be revoked by now.
    """
    revision = with_deployed_secrets(tx, revision)
    changeset = Changeset(tx, revision.stack, "", restores_secrets=False)
    baseline = keep_credentials(changeset, revision.baseline)

    def merge(name: str, saved: SavedService) -> SavedService:
        service, deployed = tx.services.find(name=name), revision.snapshot.services.get(name)
        if service is None or deployed is None:
            return saved
        spec = _merge_settings(saved.spec, deployed.spec, service.spec)
        if not has_unfinished_update(service):  # the service may have taken a rotation back
            spec = with_current_secrets(tx, service, spec)
        return replace(saved, spec=spec)

    services = {name: merge(name, saved) for name, saved in baseline.services.items()}
    return replace(revision, baseline=replace(baseline, services=services))


def _merge_settings(old: ServiceSpec, deployed: ServiceSpec, present: ServiceSpec) -> ServiceSpec:
    """Return `old` with the count and the labels that users have changed since the deploy.

    The guards of `old` stay, even if a user has removed them from the failed release.
    """
    keys = deployed.Labels.keys() | present.Labels.keys()
    changed = {key for key in keys if deployed.Labels.get(key) != present.Labels.get(key)}
    labels = {key: text for key, text in old.Labels.items() if key not in changed}
    labels |= {key: text for key, text in present.Labels.items() if key in changed}
    for guard in list_guards(old.Labels):
        if guard not in list_guards(labels):
            labels = copy_guard(guard, old.Labels, labels)
            labels.setdefault(HTTP_TARGET_PORT.name, old.Labels.get(HTTP_TARGET_PORT.name, ""))
    return replace(
        old, Labels=labels, Mode=old.Mode if present.Mode == deployed.Mode else present.Mode
    )
