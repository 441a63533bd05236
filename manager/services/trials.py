"""Judge a request early: before it reaches Vault or a registry, or an error quotes a hidden value.

The store of a restricted user passes each draft to `admit_changes`. The request's own transaction
is judged again, so a trial only keeps a refused request from having effects.
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.access.admission.core.hidden_values import restore_values
from manager.access.admission.core.references import check_new_contents
from manager.access.admission.core.services import only_scales_or_restarts
from manager.autoscale.core.count import keep_count
from manager.routing.env import ClusterEnv
from manager.secrets.core.versions import make_current
from manager.services.references import resolve_networks
from manager.state.core.query import View
from manager.state.core.service_spec import normalize_spec
from manager.state.core.tables import SECRETS
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.secret_versions import list_versions
from skep.api.access.redactor import hide_values
from skep.api.access.rights import Rights
from skep.api.ids import new_object_id
from skep.api.types.contents import Cause
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import NAMESPACE_LABEL, StackSpec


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


def try_hidden_update(
    view: View, rights: Rights, sent: ServiceSpec, stored: Service
) -> ServiceSpec:
    """Return the spec of a user without the right `reveal`, with the values that were hidden.

    A value in the clear counts as a change even if it is the stored one: it could be a guess.
    Errors:  PermissionDenied, InvalidArgument, and those of a missing network.
    """
    restored = restore_values(sent, stored.spec)
    resolved = resolve_networks(view, normalize_spec(restored))
    current = normalize_spec(stored.spec)  # a stack may have stored no update order
    if hide_values(sent) != sent or not only_scales_or_restarts(current, resolved):
        rights.require("update", "service", get_owner(stored), stored.spec.Name)
    return restored


def try_stack_contents(view: View, rights: Rights, stack: StackSpec) -> None:
    """Refuse other scopes' secrets and configs: a plan would tell whether their data match.

    Errors:  PermissionDenied.
    """
    for name in (secret.Name for secret in stack.Secrets):
        for secret in (*view.secrets.by(name=name), *list_versions(view.secrets, name)):
            rights.require("update", "secret", get_owner(secret), name)
    for name in (config.Name for config in stack.Configs):
        for config in (*view.configs.by(name=name), *list_versions(view.configs, name)):
            rights.require("update", "config", get_owner(config), name)
    for spec in stack.Services:
        labels = {**spec.Labels, NAMESPACE_LABEL: stack.Name}
        check_new_contents(view, rights, replace(spec, Labels=labels))


async def try_secret(env: ClusterEnv, spec: SecretSpec) -> None:
    """Judge a secret, or a new version of it, before it has a value. Errors: PermissionDenied."""
    secret = Secret(id=new_object_id(), spec=spec)
    await env.store.dry_run(
        lambda tx: make_current(tx, SECRETS, secret, spec.Labels, author="", cause=Cause.SYNCED)
    )
