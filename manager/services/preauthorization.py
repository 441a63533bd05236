"""Authorize a request early, before it contacts a registry or an error leaks a redacted value.

For a restricted user, the store runs `admit_changes` on every transaction, including a dry run. The
real transaction is authorized too, so the dry run only prevents side effects of a denied request.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.access.admission.core.hidden_values import restore_values
from manager.access.admission.core.services import only_scales_or_restarts
from manager.orchestrator.core.spec_versions import keep_count
from manager.routing.env import ClusterEnv
from manager.services.references import resolve_networks
from manager.state.core.query import View
from manager.state.core.service_spec import normalize_spec
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.trust.admission import (
    ImageAdmission,
    ImageChange,
    TrustEnv,
    check_changes,
    has_new_image,
)
from manager.trust.core.checks import get_policy
from skep.api.access.redactor import hide_values
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.ids import new_object_id
from skep.api.types.services import ServiceSpec
from skep.signatures.core.rules import UntrustedImage


async def _authorize_service(
    env: ClusterEnv, spec: ServiceSpec, auth: str, stored: Service | None
) -> None:
    """Authorize a service's new spec in a dry run; `stored` is None for a new service.

    Errors:  PermissionDenied, NoSuchService, NoSuchNetwork.
    """

    def change(tx: Transaction) -> None:
        service = None if stored is None else tx.services.require(stored.id)
        resolved = keep_count(service, resolve_networks(tx, spec))
        if service is None:
            tx.services.create(Service(id=new_object_id(), spec=resolved, registry_auth=auth))
        else:
            tx.services.update(replace(service, spec=resolved, registry_auth=auth))

    await env.store.dry_run(change)


def authorize_redacted_update(
    view: View, rights: Rights, sent: ServiceSpec, stored: Service
) -> ServiceSpec:
    """Restore the redacted values in a spec sent by a user without the `reveal` permission.

    A plaintext value counts as a change even if it is the stored one: it could be a guess.
    Errors:  PermissionDenied, InvalidArgument, and any error of `resolve_networks`.
    """
    restored = restore_values(sent, stored.spec)
    resolved = resolve_networks(view, normalize_spec(restored))
    current = normalize_spec(stored.spec)  # stack deploys may leave the update order unset
    if hide_values(sent) != sent or not only_scales_or_restarts(current, resolved):
        rights.require("update", "service", get_owner(stored), stored.spec.Name)
    return restored


async def admit_image(env: TrustEnv, change: ImageChange) -> ImageAdmission:
    """Verify a service's image against the policy. Errors: UntrustedImage, PermissionDenied."""
    if env.rights is not UNRESTRICTED and has_new_image(change) and get_policy(env.store.view()):
        await _authorize_service(env, change.spec, change.auth, change.service)
    (admission,) = await check_changes(env, [change])
    if admission.is_refused:
        raise UntrustedImage(admission.violation)
    return admission
