"""Keep each scope's bridge with its scope when the policy moves stacks.

Rights follow an object's stack, but all stacks of a scope share its bridge. So a bridge records its
scope, and its owner is whichever stack comes first in that scope.
"""

from __future__ import annotations

from typing import Final

import structlog

from engine.containers.env import ContainersEnv
from engine.networks.record import LOCAL, NetworkRecord
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import SkepError
from skep.api.types.auth.access import AccessScope

log = structlog.get_logger(__name__)

BRIDGE_SUFFIX: Final = ".bridge"


async def assign_bridges(env: ContainersEnv) -> None:
    """Update the owners of the scopes' bridges for the current policy."""
    store = env.networks.store.unfiltered
    for network_id in [network.id for network in store.all() if _is_scope_bridge(network)]:
        # Read both again, since they can change while the previous bridge is written.
        scopes, network = env.scopes.get_index(), store.find(network_id)
        if scopes is None or network is None:
            continue
        if scope := _choose_scope(env, scopes, network):
            owner, scope_name = scope.first_stack, scope.Name
        elif network.access_scope:
            owner, scope_name = "", network.access_scope
        else:
            continue
        if (owner, scope_name) != (network.owner, network.access_scope):
            try:
                await store.set_owner(network, owner, scope_name)
            except SkepError as error:
                log.warning("network.owner_not_stored", network=network.name, error=error.message)


def _is_scope_bridge(network: NetworkRecord) -> bool:
    """Return whether a network is marked as a scope's bridge, or looks like an unmarked one."""
    return bool(network.access_scope) or (
        network.name.endswith(BRIDGE_SUFFIX)
        and (network.driver, network.scope) == ("bridge", LOCAL)
        and bool(network.owner)
        and not (network.labels or network.options)
    )


def _choose_scope(
    env: ContainersEnv, scopes: ScopeIndex, network: NetworkRecord
) -> AccessScope | None:
    """Return a bridge's scope; None if that scope is gone, or the name is not a stack's.

    The scope of the stack in the bridge's name takes the bridge if it needs that name or the bridge
    has no scope, but never while a container of another scope uses it.
    """
    stack = network.name.removesuffix(BRIDGE_SUFFIX)
    named = scopes.by_stack.get(stack)
    if network.access_scope:
        current = scopes.by_name.get(network.access_scope)
    else:  # just created, or by release 0.3.0, for any stack of the scope
        current = scopes.by_stack.get(network.owner) if named else None
    if named is None or named is current or (current and named.first_stack != stack):
        return current
    return current if _has_foreign_container(env, network, named) else named


def _has_foreign_container(env: ContainersEnv, network: NetworkRecord, scope: AccessScope) -> bool:
    """Return whether a container of another scope is on a network, or would start on it."""
    attached = {s.container_id for s in env.networks.store.list_attached_sandboxes(network.id)}
    if not all(map(env.store.find, attached)):  # a build's step, whose owner is unknown here
        return True
    return any(
        record.id in attached or (network.name in record.requested_endpoints and not record.is_task)
        for record in env.store.unfiltered.all()
        if record.stack and not scope.owns(record.stack)
    )
