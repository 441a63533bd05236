"""Remove a service."""

from __future__ import annotations

from msgspec.structs import replace

from manager.cluster.env import ClusterEnv
from manager.cluster.services.refs import resolve_service
from manager.core.revisions import delete_revisions
from manager.core.store.transaction import Transaction


async def remove_service(env: ClusterEnv, ref: str) -> None:
    """Remove a service. Users no longer see it, and its name and ports are released immediately.

    The orchestrator stops its tasks; the object is deleted after the last task.
    Errors:  NoSuchService, AmbiguousRef.
    """

    def change(tx: Transaction) -> None:
        service = resolve_service(tx.services, ref)
        if tx.tasks.count(service=service.id):
            tx.services.update(replace(service, is_removed=True))
        else:
            tx.services.remove(service.id)
            delete_revisions(tx, service.id)

    await env.store.update(change)
