"""Look up the access policy, and apply a service's scope to its volumes and network aliases.

A *scope* is a set of stacks to which the policy confines restricted users.
"""

from __future__ import annotations

from typing import ClassVar

from manager.state.core.query import View
from manager.state.core.table_types import T, Table
from manager.state.core.transaction import Transaction
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.objects.network import Network
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from skep.api.access.fields.references import may_reference
from skep.api.access.image_namespaces import CLUSTER_NAMESPACE, get_namespace
from skep.api.access.scopes import ScopeIndex, build_implied_scope
from skep.api.stack_patterns import expand_entries
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.cluster.assignments import Confinement


def get_access_policy(state: View | Transaction) -> AccessPolicy | None:
    """Return the policy; None while access control is off."""
    settings = state.access_settings.get(ACCESS_SETTINGS_ID)
    return None if settings is None else settings.policy


class _IndexCache:
    """Caches the latest policy's scope index, by identity, since policies are unhashable."""

    last: ClassVar[tuple[AccessPolicy, ScopeIndex] | None] = None


def find_scope(state: View | Transaction, item: object) -> AccessScope | None:
    """Return the scope of an object's owner; None if it has none, or access control is off."""
    scopes = _find_scopes(state)
    return None if scopes is None or item is None else scopes.by_stack.get(get_owner(item))


def get_image_namespace(state: View | Transaction, stack: str, confinement: Confinement) -> str:
    """Return the namespace of the images that a stack's tasks pull; "" if they are unrestricted."""
    scope = find_stack_scope(state, stack)
    if scope is None and confinement is Confinement.STACK:
        scope = build_implied_scope(stack)
    if scope is None:
        return CLUSTER_NAMESPACE if confinement else ""
    return get_namespace([scope.Name])


def find_stack_scope(state: View | Transaction, stack: str) -> AccessScope | None:
    """Return the scope of a stack, which need not exist; None if it has none."""
    scopes = _find_scopes(state)
    return None if scopes is None else scopes.by_stack.get(stack)


def list_scope_objects(state: View | Transaction, table: Table[T], scope: AccessScope) -> list[T]:
    """Return the objects of a table that a scope's stacks own."""
    index = "owner" if "owner" in table.indexes else "stack"
    stacks = expand_entries(scope.stacks, lambda: state.list_keys(table, index))
    return [item for stack in stacks for item in state.rows(table).by(**{index: stack})]


def may_use_volume(state: View | Transaction, stack: str, volume: str, owner: str) -> bool:
    """Return whether `stack` may mount a volume that belongs to the stack `owner`.

    A service outside all scopes may mount any volume, except one that a scope owns under a name it
    has not reserved: any user could squat on that name to divert the service from its own data.
    """
    scopes = _find_scopes(state)
    if scopes is None:
        return True
    scope, other = scopes.by_stack.get(stack), scopes.by_stack.get(owner)
    if scope is not None or other is None:
        return may_reference(scopes, stack, "volume", volume, owner)
    return volume in other.Volumes or other.owns(scopes.find_reserving_stack(volume))


def has_volume_access(state: View | Transaction, stack: str, volume: str, owner: str) -> bool:
    """As `may_use_volume`; also True if an administrator mounts an unowned volume in the stack."""
    services = [] if owner else state.unfiltered.services.by(mount=volume)
    is_mounted = any(not service.owner and get_owner(service) == stack for service in services)
    return is_mounted or may_use_volume(state, stack, volume, owner)


def _find_scopes(state: View | Transaction) -> ScopeIndex | None:
    policy = get_access_policy(state)
    if policy is None:
        return None
    cached = _IndexCache.last
    if cached is None or cached[0] is not policy:
        cached = _IndexCache.last = policy, ScopeIndex(policy.Scopes)
    return cached[1]


def is_outside_scope(state: View | Transaction, service: Service, other: Service | Network) -> bool:
    """Return whether a restricted user created a service, and `other` is outside its scope."""
    scope = find_scope(state, service) if service.owner else None
    return scope is not None and scope != find_scope(state, other)


def find_hidden_alias(view: View, service: Service | None, network: Network | None) -> str:
    """Return the service's DNS alias if it must not resolve on a network, else "".

    On a shared network, the short name `db` would shadow the `db` service of every other stack.
    """
    if service is None or network is None or not is_outside_scope(view, service, network):
        return ""
    return get_short_name(service.spec.Name, service.owner)


def get_short_name(service_name: str, stack: str) -> str:
    """Return a service's name without its stack prefix (its DNS alias); "" if it has no prefix."""
    return service_name.removeprefix(f"{stack}_") if service_name.startswith(f"{stack}_") else ""
