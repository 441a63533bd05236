"""The revision history of a service: record new revisions and prune old revisions."""

from __future__ import annotations

from typing import Final

from manager.state.core.additions import KINDS
from manager.state.core.query import View
from manager.state.core.tables import REVISIONS
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Revision, Service
from manager.state.objects.task import Task
from skep.api.labels.tasks import has_same_tasks

MAX_REVISIONS: Final = 10
ROLLBACK_AUTHOR: Final = "failed update"
ABORT_AUTHOR: Final = "aborted rollout"


def revisions_of(view: View | Transaction, service_id: str) -> list[Revision]:
    """Return a service's revisions, oldest first."""
    return sorted(view.revisions.by(service=service_id), key=lambda revision: revision.number)


def find_revision_number(view: View | Transaction, task: Task) -> int:
    """Return the number of the revision that a task runs; 0 if it is unknown.

    A change such as scaling makes a new spec version but no revision, so a task may be newer.
    """
    revisions = revisions_of(view, task.service_id)
    same = [r for r in revisions if r.spec_version == task.spec_version]
    earlier = [r for r in revisions if 0 <= r.spec_version < task.spec_version]
    return max((revision.number for revision in same or earlier), default=0)


def record_revision(
    tx: Transaction, before: Service | None, after: Service, author: str = ""
) -> None:
    """Store a changed spec as a revision if the change replaces tasks (scaling does not).

    If the service has no history yet, its previous spec is recorded first. Nothing is stored until
    all managers support revisions.
    """
    if tx.schema < KINDS[REVISIONS.kind]:
        return
    revisions = revisions_of(tx, after.id)
    if not revisions and before is not None:
        revisions.append(tx.revisions.create(_build_revision(before, 0, "")))
    newest = revisions[-1] if revisions else None
    if newest is not None and has_same_tasks(newest.spec, after.spec):
        return
    revisions.append(
        tx.revisions.create(_build_revision(after, newest.number if newest else 0, author))
    )
    if len(revisions) > MAX_REVISIONS:
        _prune_revisions(tx, after.id, revisions[:-MAX_REVISIONS])


def _prune_revisions(tx: Transaction, service_id: str, oldest: list[Revision]) -> None:
    """Remove old revisions, unless a task or the rollout still uses them."""
    versions_in_use = {task.spec_version for task in tx.tasks.by(service=service_id)}
    rollout = tx.rollouts.get(service_id)
    stable_number = 0 if rollout is None else rollout.stable
    for revision in oldest:
        if revision.spec_version not in versions_in_use and revision.number != stable_number:
            tx.revisions.remove(revision.id)


def delete_revisions(tx: Transaction, service_id: str) -> None:
    """Delete the history of a removed service."""
    for revision in tx.revisions.by(service=service_id):
        tx.revisions.remove(revision.id)
    if service_id in tx.rollouts:
        tx.rollouts.remove(service_id)


def _build_revision(service: Service, last_number: int, author: str) -> Revision:
    number = last_number + 1
    return Revision(
        id=f"{service.id}.{number}",
        service_id=service.id,
        number=number,
        spec_version=service.spec_version,
        spec=service.spec,
        registry_auth=service.registry_auth,
        author=author,
    )


def get_revision(view: View | Transaction, service: Service, number: int) -> Revision:
    """Return a revision that a rollout of the service refers to, and that therefore exists."""
    return next(
        revision for revision in revisions_of(view, service.id) if revision.number == number
    )
