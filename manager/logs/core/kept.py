"""Select the kept logs that a user may read or delete, and the nodes that may hold them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from manager.reporting.finding import join_names
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.queries.stacks import list_services
from skep.api.access.operation import Action, Resource
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.stack_patterns import covers_stack
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.nodes import has_engine

_MAX_NAMED_NODES: Final = 10


def select_permitted(
    rights: Rights | Unrestricted, verb: Action, kind: Resource
) -> KeptLogSelector:
    """Return a selector of all logs on which a user has a right."""
    if rights is UNRESTRICTED or (stacks := rights.get_stacks(verb, kind)) is UNRESTRICTED:
        return KeptLogSelector(is_unrestricted=True)
    scopes = {stack: rights.scopes.by_stack[stack] for stack in stacks}
    # Nodes before 0.5.0 know only names, which suffice for a stack that has had one scope.
    return KeptLogSelector(
        scopes={
            stack: scope.identity if stack in scope.InheritedStacks else scope.Name
            for stack, scope in scopes.items()
        }
    )


def narrow_selector(
    view: View, permitted: KeptLogSelector, stack: str, names: Collection[str], task: str
) -> KeptLogSelector:
    """Apply filters. With a stack, a service's name may lack the stack's prefix."""
    refs = frozenset([*names, *(f"{stack}_{name}" for name in names if stack)])
    service_ids = frozenset(
        service.id
        for service in (list_services(view, stack) if stack else view.services)
        if not refs or service.id in refs or service.spec.Name in refs
        # Outside a stack, the ids only admit the logs from before their stack had a scope.
        if stack or covers_stack(permitted.scopes, get_owner(service))
    )
    ended = (one for node in view.unfiltered.nodes.scan() for one in node.ended_previews)
    ended_ids = frozenset(one.id for one in ended if stack in ("", one.stack))
    return replace(
        permitted,
        service_ids=service_ids,
        stack=stack,
        services=refs,
        task=task,
        ended_previews=ended_ids,
    )


def list_log_nodes(view: View, node_ids: Collection[str] = ()) -> list[Node]:
    """Return the nodes with these ids, by default all, unless they have never run a task."""
    nodes = filter(None, map(view.nodes.get, node_ids)) if node_ids else view.nodes
    return [node for node in nodes if node.description.Hostname and has_engine(node.description)]


def describe_missing_nodes(unavailable: Sequence[Node], outdated: Sequence[Node]) -> list[str]:
    """Return the warnings about the nodes whose kept logs cannot be read."""
    reasons = ("down or not connected", unavailable), ("release before 0.4.0", outdated)
    return [
        f"the logs of removed tasks are missing from {join_node_names(names)} ({reason})"
        for reason, nodes in reasons
        if (names := [node.display_name for node in nodes])
    ]


def join_node_names(names: Iterable[str]) -> str:
    """Join the first few names in alphabetical order, and count the others."""
    return join_names([*names], _MAX_NAMED_NODES)
