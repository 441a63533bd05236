"""Predict how a new access policy restricts the services and secrets that already exist.

These effects may be intended, so each is reported only once, when a policy change introduces it.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.access.admission.core.fields import list_service_requirements
from manager.access.admission.core.limits import list_vault_requirements
from manager.access.admission.core.names import get_fixed_prefix
from manager.access.admission.core.quota import iter_missing_limits
from manager.access.admission.core.references import iter_used_objects
from manager.access.admission.core.violations import list_services
from manager.reporting.finding import join_names
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.core.tables import SECRETS
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.local_images import find_local_image
from manager.state.queries.mounts import list_mounts
from manager.state.queries.scopes import get_access_policy, list_scope_objects
from manager.state.queries.secret_versions import is_older_version
from manager.trust.core.checks import parse_image
from skep.api.access.fields.references import may_reference
from skep.api.access.grants import NO_POLICY, GrantIndex
from skep.api.access.rights import Requirement, Rights
from skep.api.access.roles import ADMIN, ALL
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import PermissionDenied
from skep.api.labels.table.services import BUILT_FROM
from skep.api.references import DEFAULT_DOMAIN
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.api.types.containers import VolumeOptions
from skep.api.types.deploys.stack_builds import is_built_from
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskState
from skep.vault.core.sources import parse_source


def list_impact(view: View, policy: AccessPolicy) -> list[str]:
    """Return a warning for each effect of `policy` that the stored policy does not have."""
    stored = get_access_policy(view) or NO_POLICY
    existing_effects = set(_iter_effects(view, stored))
    effects = (*_iter_image_effects(view, stored, policy), *_iter_effects(view, policy))
    return [effect for effect in dict.fromkeys(effects) if effect not in existing_effects]


def _iter_image_effects(view: View, old: AccessPolicy, new: AccessPolicy) -> Iterator[str]:
    """Describe the services that leave their scope and may lose access to its images."""
    old_scopes, new_scopes = ScopeIndex(old.Scopes), ScopeIndex(new.Scopes)
    for scope in old.Scopes:
        for service in list_services(view, scope):
            image = parse_image(service.spec)
            new_scope = new_scopes.by_stack.get(get_owner(service))
            if image is None or (new_scope is not None and new_scope.Name == scope.Name):
                continue
            name = image.familiar_name
            cause = f"service {service.spec.Name} leaves the scope {scope.Name}: if that scope"
            if image.digest:
                is_built = is_built_from(BUILT_FROM.read(service.spec.Labels), image.digest)
                if is_built or find_local_image(view, service, service.spec.TaskTemplate):
                    yield (
                        f"{cause} built {name} and no registry has it, nodes reject new tasks "
                        "until the image is built and deployed again"
                    )
            elif image.domain == DEFAULT_DOMAIN and scope.owns(
                old_scopes.find_reserving_stack(name)
            ):
                yield f"{cause} built {name}, new tasks look for it on Docker Hub instead"


def _iter_effects(view: View, policy: AccessPolicy) -> Iterator[str]:
    index = GrantIndex(policy)
    grants: dict[str, list[Grant]] = {}
    for grant in policy.Grants:
        if grant.Entitlements and (grant.Role, grant.Scope) != (ADMIN, ALL):
            grants.setdefault(grant.Scope, []).append(grant)
    for scope in policy.Scopes:
        scope_grants = [Grant(Role=ADMIN, Scope=scope.Name), *grants.get(scope.Name, ())]
        rights = index.merge_grants(
            "every user of the scope", [*scope_grants, *grants.get(ALL, ())]
        )
        for service in list_services(view, scope):
            effects = (
                *_iter_volume_effects(rights, scope, service),
                *_iter_node_effects(view, scope, service),
                *_iter_update_blockers(view, rights, scope, service),
            )
            yield from (f"service {service.spec.Name} {effect}" for effect in effects)
        yield from _iter_vault_effects(view, scope)


def _iter_volume_effects(rights: Rights, scope: AccessScope, service: Service) -> Iterator[str]:
    """Describe the volumes that may be outside the scope. Only their nodes know for certain."""
    for mount in list_mounts(service.spec.TaskTemplate):
        if mount.Type != "volume" or not mount.Source:
            continue
        name, is_literal = get_fixed_prefix(mount.Source, service.spec.Name)
        if is_literal and name in scope.Volumes:
            continue
        label = ((mount.VolumeOptions or VolumeOptions()).Labels or {}).get(NAMESPACE_LABEL, "")
        owner = label or rights.scopes.find_reserving_stack(name)
        if owner and not scope.owns(owner):
            yield (
                f"mounts the volume {mount.Source} of the stack {owner}: nodes reject new tasks "
                f"unless the scope {scope.Name} lists it in 'volumes'"
            )
        elif not label:
            yield (
                f"mounts the volume {mount.Source}, which has no stack label: a node rejects new "
                f"tasks if its volume is not the scope's, unless {scope.Name} lists it in 'volumes'"
            )


def _iter_node_effects(view: View, scope: AccessScope, service: Service) -> Iterator[str]:
    tasks = view.tasks.by(service=service.id)
    node_ids = {task.node_id for task in tasks if task.desired_state <= TaskState.RUNNING}
    claimed_ids = {claim.node_id for claim in view.claims.by(service=service.spec.Name)}
    for ids, state, effect in (
        (claimed_ids, "has claims", "their slots get no new tasks"),
        (node_ids - claimed_ids, "runs", "its tasks there, with their volumes, will not return"),
    ):
        nodes = filter(None, map(view.nodes.get, ids))
        if names := join_names(
            [node.display_name for node in nodes if not may_run_on(scope, node)]
        ):
            yield (
                f"{state} on {names}, which the keys 'nodes' and 'managers' of the scope "
                f"{scope.Name} exclude: {effect}"
            )


def _iter_update_blockers(
    view: View, rights: Rights, scope: AccessScope, service: Service
) -> Iterator[str]:
    """Describe what would stop the scope's users from updating a service, given all grants."""
    stack, spec = get_owner(service), service.spec
    for kind, name, owner in iter_used_objects(view, spec):
        if not may_reference(rights.scopes, stack, kind, name, owner):
            yield (
                f"uses the {kind} {name}: its deployers cannot update it unless the scope "
                f"{scope.Name} lists that in '{kind}s'"
            )
    for requirement in list_service_requirements(spec, stack, scope):
        if not _is_met(rights, stack, requirement):
            yield (
                f"has {requirement.field}: its deployers cannot update it without "
                f"{_describe_right(requirement)}, which no grant in the scope {scope.Name} gives"
            )
    for key in iter_missing_limits(scope, spec):
        yield (
            f"has no limit for quota.{key.lower()} of the scope {scope.Name}: its users cannot add "
            "tasks without one"
        )


def _is_met(rights: Rights, stack: str, requirement: Requirement) -> bool:
    try:
        rights.require_entitlements(stack, [requirement])
    except PermissionDenied:
        return False
    return True


def _describe_right(requirement: Requirement) -> str:
    if requirement.entitlement is None:
        return "rights in the whole cluster"
    return f"the entitlement '{requirement.entitlement}'"


def _iter_vault_effects(view: View, scope: AccessScope) -> Iterator[str]:
    for secret in list_scope_objects(view, SECRETS, scope):
        source = None if is_older_version(secret) else parse_source(secret.spec)
        if source is not None and list_vault_requirements(source.path, scope):
            yield (
                f"secret {secret.spec.Name} reads {source.path}: its deployers cannot rotate or "
                f"change it unless the scope {scope.Name} lists that in 'vault-paths'"
            )
