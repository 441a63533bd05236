"""Findings about broken paths: many nodes' reports become one finding about the node at fault."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from manager.health.core.graph import BrokenLinks, blame_nodes, build_links
from manager.health.core.problems import suggest_doctor
from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.queries.node_status import is_up
from skep.api.path_remedies import PATH_REASONS, describe_remedy
from skep.api.types.node_health import BrokenPath, HealthReport, PathFault
from skep.api.types.nodes import NodeState
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level

_MAX_FINDINGS: Final = 10
_FAULTS: Final = tuple(PathFault)


def check_paths(view: View, reports: Mapping[str, HealthReport]) -> Iterator[Finding]:
    """Report the nodes that cannot reach each other. A node that is gone has its own finding."""
    if not any(report.broken_paths for report in reports.values()):
        return
    view = view.unfiltered
    nodes = {node.id: node for node in view.nodes.scan() if is_up(node)}

    def is_included(path: BrokenPath) -> bool:
        peer = nodes.get(path.node_id)
        is_silent = path.fault is PathFault.SILENT
        return peer is not None and (peer.status.State == NodeState.READY or not is_silent)

    links = build_links({id_: reports[id_] for id_ in reports.keys() & nodes.keys()}, is_included)
    groups: dict[frozenset[str], list[str]] = {}
    for node_id, peer_ids in blame_nodes(view, links, len(nodes)).items():
        groups.setdefault(peer_ids, []).append(node_id)
    for peer_ids, node_ids in [*groups.items()][:_MAX_FINDINGS]:
        yield _report_group(nodes, links, node_ids, peer_ids)
    if others := [id_ for node_ids in [*groups.values()][_MAX_FINDINGS:] for id_ in node_ids]:
        names = [nodes[node_id].display_name for node_id in others]
        path = _choose_path(links[others[0]].values())
        message = f"{join_names(names)} also cannot reach some nodes: {describe_remedy(path)}"
        yield FindingSubject("cluster").report(
            Level.ERROR, PATH_REASONS[path.fault], message, suggest_doctor(names[0])
        )


def _report_group(
    nodes: Mapping[str, Node], links: BrokenLinks, node_ids: list[str], peer_ids: Collection[str]
) -> Finding:
    path = _choose_path([links[node_ids[0]][peer_id] for peer_id in sorted(peer_ids)])
    side = join_names([_describe_node(nodes[node_id]) for node_id in node_ids])
    peers = join_names([_describe_node(nodes[peer_id]) for peer_id in peer_ids])
    if len(peer_ids) > 1 and len(node_ids) + len(peer_ids) == len(nodes):
        peers = f"all {len(peer_ids)} other nodes, {peers}"
    if len(node_ids) == 1 < len(peer_ids) and path.fault.is_closed:
        message = f"{side} is cut off, and cannot reach {peers}"
    else:
        message = f"{side} cannot reach {peers}"
    name = nodes[node_ids[0]].display_name
    subject = FindingSubject("node", name) if len(node_ids) == 1 else FindingSubject("cluster")
    message += f": {describe_remedy(path)}"
    return subject.report(Level.ERROR, PATH_REASONS[path.fault], message, suggest_doctor(name))


def _choose_path(paths: Collection[BrokenPath]) -> BrokenPath:
    """Return the path whose fault is the most basic, since its remedy comes first."""
    return min(paths, key=lambda path: (path.is_encrypted, _FAULTS.index(path.fault)))


def _describe_node(node: Node) -> str:
    return f"{node.display_name} ({node.data_path_address or node.status.Addr})"
