"""The revisions of a service: when a new one is stored, and which are kept."""

from __future__ import annotations

from typing import Final

from manager.core.objects.revision import Revision
from manager.core.objects.service import Service
from manager.core.store.additions import KINDS
from manager.core.store.query import View
from manager.core.store.tables import REVISIONS
from manager.core.store.transaction import Transaction

MAX_REVISIONS: Final = 10


def revisions_of(view: View | Transaction, service_id: str) -> list[Revision]:
    """Return a service's revisions, oldest first."""
    return sorted(view.revisions.by(service=service_id), key=lambda each: each.number)


def record_revision(
    tx: Transaction, before: Service | None, after: Service, author: str = ""
) -> None:
    """Store a changed spec as a revision, if it replaces tasks; scaling does not, for example.

    A service without a history starts with its former spec. While an older manager could not read
    revisions, none are stored.
    """
    if tx.schema < KINDS[REVISIONS.kind]:
        return
    known = revisions_of(tx, after.id)
    if not known and before is not None:
        known.append(tx.revisions.create(_next(before, 0, "")))
    newest = known[-1] if known else None
    if newest is not None and _makes_same_tasks(newest, after):
        return
    known.append(tx.revisions.create(_next(after, newest.number if newest else 0, author)))
    used = {task.spec_version for task in tx.tasks.by(service=after.id)}
    rollout = tx.rollouts.get(after.id)
    way_back = 0 if rollout is None else rollout.stable
    for each in known[:-MAX_REVISIONS]:
        if each.spec_version not in used and each.number != way_back:
            tx.revisions.remove(each.id)


def delete_revisions(tx: Transaction, service_id: str) -> None:
    """Delete the history of a removed service."""
    for each in tx.revisions.by(service=service_id):
        tx.revisions.remove(each.id)
    if service_id in tx.rollouts:
        tx.rollouts.remove(service_id)


def _makes_same_tasks(revision: Revision, service: Service) -> bool:
    one, other = revision.spec, service.spec
    return (one.TaskTemplate, one.EndpointSpec) == (other.TaskTemplate, other.EndpointSpec)


def _next(service: Service, last_number: int, author: str) -> Revision:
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
