"""Remove a service."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.claims.core.passwords import list_service_slots, record_passwords
from manager.routing.env import ClusterEnv
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.revisions import delete_revisions
from manager.state.queries.stacks import delete_history_if_empty
from manager.state.refs import resolve_service
from skep.api.types.deploys.stacks import NAMESPACE_LABEL


async def remove_service(env: ClusterEnv, ref: str) -> None:
    """Remove a service. Users no longer see it, and its name and ports are released immediately.

    The orchestrator stops its tasks; the object is deleted after the last task. A stack's history
    is deleted with its last service, because `docker stack rm` is unaware of it.
    Errors:  NoSuchService, AmbiguousRef.
    """

    def change(tx: Transaction) -> None:
        service = resolve_service(tx.services, ref)
        delete_service(tx, service)
        delete_history_if_empty(tx, service.spec.Labels.get(NAMESPACE_LABEL, ""))

    await env.store.update(change)


def delete_service(tx: Transaction, service: Service) -> None:
    """Mark a service as removed, or delete it if it has no tasks."""
    # Its secrets may be gone when its tasks report their end.
    for slot in () if service.is_removed else list_service_slots(tx, service):
        record_passwords(tx, slot)
    if tx.tasks.count(service=service.id):
        tx.services.update(replace(service, is_removed=True))
    else:
        tx.services.remove(service.id)
        delete_revisions(tx, service.id)
