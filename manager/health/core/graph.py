"""Decide which node is at fault for each broken network path between two nodes.

A broken path has two ends, and neither can tell whose firewall drops the packets. The node with
the most broken paths is blamed first, and then the next, until no broken path is left. So the
remaining nodes can all reach each other, and at least one node is never blamed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from heapq import heapify, heappop, heappush

from manager.scheduler.core.partitions import has_overlay_address
from manager.state.core.query import View
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport
from skep.api.types.nodes import NodeRole
from skep.api.types.tasks import TaskState

BrokenLinks = dict[str, dict[str, BrokenPath]]
"""Node id -> peer id -> broken path. A path is listed under both ends, even if only one reports."""


def build_links(
    reports: Mapping[str, HealthReport], is_included: Callable[[BrokenPath], bool]
) -> BrokenLinks:
    """Build an undirected graph of the reported broken paths that satisfy `is_included`."""
    links: BrokenLinks = {}
    for node_id in sorted(reports):
        for path in filter(is_included, reports[node_id].broken_paths):
            links.setdefault(node_id, {}).setdefault(path.node_id, path)
            links.setdefault(path.node_id, {}).setdefault(node_id, path)
    return links


def blame_nodes(view: View, links: BrokenLinks, node_count: int) -> dict[str, frozenset[str]]:
    """Return the nodes at fault, each with the peers that it cannot reach.

    node_count: the number of nodes that are up.
    """
    peers = {node_id: set(paths) for node_id, paths in links.items()}
    ranks: dict[str, tuple[bool, bool]] = {}
    heap: list[tuple[int, tuple[bool, ...], str]] = [(-len(peers[id_]), (), id_) for id_ in peers]
    heapify(heap)
    blamed = {}
    while heap:
        negative_count, rank, node_id = heappop(heap)
        if not (remaining := peers[node_id]):
            continue
        if not rank or len(remaining) != -negative_count:
            if node_id not in ranks:  # computed lazily, since it visits the node's tasks
                ranks[node_id] = _rank(view, node_id, len(links[node_id]), node_count)
            heappush(heap, (-len(remaining), ranks[node_id], node_id))
            continue
        blamed[node_id] = frozenset(remaining)
        for peer_id in remaining:
            peers[peer_id].discard(node_id)
        remaining.clear()
    return blamed


def _rank(view: View, node_id: str, broken_count: int, node_count: int) -> tuple[bool, bool]:
    """Return a node's tie-breaking rank. The node with the lower rank is blamed.

    Nodes probe only the peers that they send traffic to. A node with running tasks is therefore
    probably healthy if some other node has no broken path to it. For a node without tasks, the lack
    of reports proves nothing. If that does not break the tie, a worker is blamed before a manager.
    """
    node = view.nodes.get(node_id)
    is_probably_reachable = broken_count < node_count - 1 and any(
        task.status.State is TaskState.RUNNING and has_overlay_address(task)
        for task in view.tasks.by(node=node_id)
    )
    return is_probably_reachable, node is not None and node.role is NodeRole.MANAGER
