"""The nodes that a scope may use."""

from __future__ import annotations

from functools import lru_cache
from typing import Final

from manager.scheduler.core.constraint import Constraint, is_met, parse_constraints
from manager.state.objects.node import Node
from skep.api.types.access import AccessScope

_WORKERS: Final = "node.role != manager"


def list_scope_constraints(scope: AccessScope | None) -> tuple[Constraint, ...]:
    """Return a scope's `Nodes` and `Managers` as placement constraints."""
    return () if scope is None else _parse(*scope.Nodes, *(() if scope.Managers else (_WORKERS,)))


def may_run_on(scope: AccessScope, node: Node) -> bool:
    """Return whether a scope's tasks, containers and builds may run on a node."""
    return is_met(list_scope_constraints(scope), node)


@lru_cache(maxsize=256)
def _parse(*texts: str) -> tuple[Constraint, ...]:
    return tuple(parse_constraints(texts))
