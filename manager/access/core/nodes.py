"""The nodes that a scope may use."""

from __future__ import annotations

from api.types.access import AccessScope
from api.types.nodes import NodeRole
from manager.core.objects.node import Node
from manager.core.scheduler.constraint import is_met, parse_constraints


def may_run_on(scope: AccessScope, node: Node) -> bool:
    """Return whether a scope's tasks, containers and builds may run on a node."""
    if node.role is NodeRole.MANAGER and not scope.Managers:
        return False
    return is_met(parse_constraints(scope.Nodes), node)
