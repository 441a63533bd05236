"""Judge a request on a draft, before the manager asks Vault or a registry on its behalf.

The store of a restricted user passes each draft to `admit_changes`. The request's own transaction
is judged again, so a trial only keeps a refused request from having effects.
"""

from __future__ import annotations

from msgspec.structs import replace

from api.ids import new_object_id
from api.types.contents import Cause
from api.types.secrets import SecretSpec
from api.types.services import ServiceSpec
from manager.autoscale.core.count import keep_count
from manager.cluster.env import ClusterEnv
from manager.cluster.services.references import resolve_networks
from manager.core.objects.secret import Secret
from manager.core.objects.service import Service
from manager.core.store.tables import SECRETS
from manager.core.store.transaction import Transaction
from manager.secrets.core.versions import make_current


async def try_service(
    env: ClusterEnv, spec: ServiceSpec, auth: str, stored: Service | None
) -> None:
    """Judge a service's new spec; `stored` is None for a new service.

    Errors:  PermissionDenied, and those of a missing service or network.
    """

    def change(tx: Transaction) -> None:
        service = None if stored is None else tx.services.require(stored.id)
        resolved = keep_count(service, resolve_networks(tx, spec))
        if service is None:
            tx.services.create(Service(id=new_object_id(), spec=resolved, registry_auth=auth))
        else:
            tx.services.update(replace(service, spec=resolved, registry_auth=auth))

    await env.store.dry_run(change)


async def try_secret(env: ClusterEnv, spec: SecretSpec) -> None:
    """Judge a secret, or a new version of it, before it has a value. Errors: PermissionDenied."""
    secret = Secret(id=new_object_id(), spec=spec)
    await env.store.dry_run(
        lambda tx: make_current(tx, SECRETS, secret, spec.Labels, author="", cause=Cause.SYNCED)
    )
