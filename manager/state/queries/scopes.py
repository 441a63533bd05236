"""Apply a service's scope to its nodes, its volumes, and its names on shared networks."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from msgspec.structs import replace

from manager.access.core.state import get_access_policy
from manager.scheduler.core.constraint import Constraint
from manager.scheduler.core.scopes import list_scope_constraints, may_run_on
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.access.fields.references import may_refer
from skep.api.access.scopes import ScopeIndex
from skep.api.types.access import AccessPolicy, AccessScope
from skep.api.types.nodes import NodeAvailability


class _IndexCache:
    """The scopes of the last policy. A policy is not hashable, so it is compared by identity."""

    last: ClassVar[tuple[AccessPolicy, ScopeIndex] | None] = None


def find_scope(state: View | Transaction, owned: object) -> AccessScope | None:
    """Return the scope of an object's owner; None if it has none, or access control is off."""
    scopes = _find_scopes(state)
    return None if scopes is None or owned is None else scopes.by_stack.get(get_owner(owned))


def may_use_volume(state: View | Transaction, stack: str, volume: str, owner: str) -> bool:
    """Return whether a stack that mounts this name means the volume of `owner`.

    A service outside all scopes may mount any volume. But anybody can take a name that no stack
    reserves, and must not lead such a service away from its own data.
    """
    scopes = _find_scopes(state)
    if scopes is None:
        return True
    scope, other = scopes.by_stack.get(stack), scopes.by_stack.get(owner)
    if scope is not None or other is None:
        return may_refer(scopes, stack, "volume", volume, owner)
    return volume in other.Volumes or scopes.find_reserving_stack(volume) in other.stacks


def _find_scopes(state: View | Transaction) -> ScopeIndex | None:
    policy = get_access_policy(state)
    if policy is None:
        return None
    cached = _IndexCache.last
    if cached is None or cached[0] is not policy:
        cached = _IndexCache.last = policy, ScopeIndex(policy.Scopes)
    return cached[1]


def get_task_constraints(state: View | Transaction, task: Task) -> tuple[Constraint, ...]:
    """Return the constraints that a task has from the scope of its service."""
    return list_scope_constraints(find_scope(state, state.services.get(task.service_id)))


def restrict_nodes(
    state: View | Transaction, service: Service, nodes: Iterable[Node]
) -> Iterable[Node]:
    """Return the nodes as a service must see them: those that its scope excludes are paused.

    A paused node gets no new tasks, and keeps those that it has.
    """
    scope = find_scope(state, service)
    if scope is None:
        return nodes
    return [
        replace(node, spec=replace(node.spec, Availability=NodeAvailability.PAUSE))
        if node.spec.Availability == NodeAvailability.ACTIVE and not may_run_on(scope, node)
        else node
        for node in nodes
    ]


def is_outside_scope(state: View | Transaction, service: Service, other: Service | Network) -> bool:
    """Return whether a restricted user has written a service, and `other` is outside its scope."""
    scope = find_scope(state, service) if service.owner else None
    return scope is not None and scope != find_scope(state, other)


def find_hidden_alias(view: View, service: Service | None, network: Network | None) -> str:
    """Return a service's alias that must not resolve on a network; "" if all may.

    On a shared network, the short name `db` would hide the `db` of every other member's stack.
    """
    if service is None or network is None or not is_outside_scope(view, service, network):
        return ""
    return get_short_name(service.spec.Name, service.owner)


def get_short_name(service_name: str, stack: str) -> str:
    """Return a service's name in its stack's file, which clients add as an alias; else ""."""
    return service_name.removeprefix(f"{stack}_") if service_name.startswith(f"{stack}_") else ""
