"""Choose the names in a node's server certificate."""

from __future__ import annotations

from collections.abc import Iterable

from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from manager.state.queries.api_port import is_manager, list_assigned_names, list_server_names
from manager.state.queries.node_status import is_up


def list_withheld_names(cluster: Cluster, node: Node, nodes: Iterable[Node]) -> tuple[str, ...]:
    """Return the names that a worker reports for itself, but that belong to another node.

    A name belongs to a manager that has it, to a node to which it is assigned, or else to the
    oldest worker that reports it. A worker that is down does not count, since a machine that joins
    again leaves such a node behind.
    """
    if is_manager(node):
        return ()
    taken: set[str] = set()
    for other in nodes:
        if is_manager(other) or (is_up(other) and _get_age_key(other) < _get_age_key(node)):
            taken.update(list_server_names(cluster, other))
        elif other.spec.Labels:
            taken.update(list_assigned_names(cluster, other))
    taken.difference_update(list_assigned_names(cluster, node))
    return tuple(name for name in list_server_names(cluster, node) if name in taken)


def _get_age_key(node: Node) -> tuple[int, str]:
    return node.meta.created_ns, node.id
