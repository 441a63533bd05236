"""Restrict the tasks of an access scope to the scope's nodes."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from msgspec.structs import replace

from manager.scheduler.core.constraint import (
    KNOWS_STACK_PATTERNS,
    Constraint,
    is_met,
    parse_constraints,
)
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.scopes import find_scope
from skep.api.types.auth.access import AccessScope
from skep.api.types.nodes import NodeAvailability

_WORKERS: Final = "node.role != manager"


def list_scope_constraints(scope: AccessScope | None) -> tuple[Constraint, ...]:
    """Return a scope's `Nodes` and `Managers` as placement constraints."""
    if scope is None:
        return ()
    constraints = _parse(*scope.Nodes, *(() if scope.Managers else (_WORKERS,)))
    # An older node would find such a stack in no scope, and run its tasks without any limit.
    return (*constraints, KNOWS_STACK_PATTERNS) if scope.has_patterns else constraints


def may_run_on(scope: AccessScope, node: Node) -> bool:
    """Return whether a scope's tasks, containers and builds may run on a node."""
    return is_met(list_scope_constraints(scope), node)


@lru_cache(maxsize=256)
def _parse(*texts: str) -> tuple[Constraint, ...]:
    return tuple(parse_constraints(texts))


def get_task_constraints(state: View | Transaction, task: Task) -> tuple[Constraint, ...]:
    """Return the constraints that a task inherits from its service's access scope."""
    return list_scope_constraints(find_scope(state, state.services.get(task.service_id)))


def restrict_nodes(
    state: View | Transaction, service: Service, nodes: Iterable[Node]
) -> Iterable[Node]:
    """Return the nodes, marking as paused any node that the service's scope excludes.

    A paused node gets no new tasks, but keeps its existing tasks.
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
