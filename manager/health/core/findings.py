"""Findings about broken network paths between nodes, and about nodes' self-reported problems.

Broken-path reports from many nodes are merged into one finding about the node at fault.
"""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from manager.health.core.graph import BrokenLinks, blame_nodes, build_links
from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.queries.node_status import is_up
from skep.api.labels.certificate import list_host_names
from skep.api.path_remedies import REASON_BY_FAULT, describe_remedy
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, NodeProblem, PathFault
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.nodes import NodeState
from skep.process.printable import sanitize_line

_MAX_FINDINGS: Final = 10
_FAULTS: Final = tuple(PathFault)

_MAX_SEPARATE_NODES: Final = 3
_LEADER_CLOCK_PROBLEM: Final = NodeProblem(
    reason="clock-offset",
    message="it is the leader, and its clock differs from those of most nodes, so certificates and "
    "tokens may be refused: synchronize the clocks, as with `timedatectl set-ntp true`",
    is_error=False,
)


def check_paths(view: View, reports: Mapping[str, HealthReport]) -> Iterator[Finding]:
    """Report the nodes that cannot reach each other. Down nodes are reported separately."""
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
        yield _build_group_finding(nodes, links, node_ids, peer_ids)
    if others := [id_ for node_ids in [*groups.values()][_MAX_FINDINGS:] for id_ in node_ids]:
        names = [nodes[node_id].display_name for node_id in others]
        path = _choose_path(links[others[0]].values())
        message = f"{join_names(names)} also cannot reach some nodes: {describe_remedy(path)}"
        yield FindingSubject("cluster").report(
            Level.ERROR, REASON_BY_FAULT[path.fault], message, format_doctor_command(names[0])
        )


def _build_group_finding(
    nodes: Mapping[str, Node], links: BrokenLinks, node_ids: list[str], peer_ids: Collection[str]
) -> Finding:
    path = _choose_path([links[node_ids[0]][peer_id] for peer_id in sorted(peer_ids)])
    blamed_names = join_names([_describe_node(nodes[node_id]) for node_id in node_ids])
    peers = join_names([_describe_node(nodes[peer_id]) for peer_id in peer_ids])
    if len(peer_ids) > 1 and len(node_ids) + len(peer_ids) == len(nodes):
        peers = f"all {len(peer_ids)} other nodes, {peers}"
    if len(node_ids) == 1 < len(peer_ids) and path.fault.is_closed:
        message = f"{blamed_names} is cut off, and cannot reach {peers}"
    else:
        message = f"{blamed_names} cannot reach {peers}"
    name = nodes[node_ids[0]].display_name
    subject = FindingSubject("node", name) if len(node_ids) == 1 else FindingSubject("cluster")
    message += f": {describe_remedy(path)}"
    return subject.report(
        Level.ERROR, REASON_BY_FAULT[path.fault], message, format_doctor_command(name)
    )


def _choose_path(paths: Collection[BrokenPath]) -> BrokenPath:
    """Return the path with the most fundamental fault, which must be fixed first."""
    return min(paths, key=lambda path: (path.is_encrypted, _FAULTS.index(path.fault)))


def _describe_node(node: Node) -> str:
    return f"{node.display_name} ({node.data_path_address or node.status.Addr})"


def check_node_problems(
    view: View, reports: Mapping[str, HealthReport], leader_id: str, *, may_read_messages: bool
) -> Iterator[Finding]:
    """Report each node's problems, merging a problem that many nodes share into one finding.

    may_read_messages: if False, redact the messages, which may name objects in any access scope.
    """
    names_by_problem: dict[NodeProblem, list[str]] = {}
    for node_id, report in _attribute_clock_offset(view, reports, leader_id).items():
        if (node := view.nodes.get(node_id)) is not None:
            for problem in report.problems if may_read_messages else _redact_problems(report):
                names_by_problem.setdefault(problem, []).append(node.display_name)
    for problem, names in names_by_problem.items():
        if problem.reason == "network-starting" and not _has_public_service(view):
            continue  # the node cannot tell that there is no public service to be affected
        level = Level.ERROR if problem.is_error else Level.WARNING
        subjects, message = [FindingSubject("node", name) for name in names], problem.message
        if len(names) > _MAX_SEPARATE_NODES:
            subjects, message = [FindingSubject("cluster")], f"{join_names(names)}: {message}"
        for subject in subjects:
            command = format_doctor_command(subject.name or min(names))
            finding = subject.report(level, problem.reason, message, command, problem.remedy)
            yield replace(finding, IsUnknown=problem.reason == "check-failed")


def _has_public_service(view: View) -> bool:
    """Return whether a service publishes a port, or has a host name at the gateway."""
    services = view.unfiltered.services.scan()
    return any(s.endpoint.Ports or list_host_names(s.spec.Labels) for s in services)


def blame_leader_clock(
    reports: Mapping[str, HealthReport], leader_id: str, message: str, *, is_error: bool
) -> dict[str, HealthReport]:
    """Replace the nodes' offsets from the leader's clock with one problem of the leader."""
    problem = replace(_LEADER_CLOCK_PROBLEM, message=message, is_error=is_error)
    blamed = {
        node_id: replace(one, problems=tuple(p for p in one.problems if p.reason != problem.reason))
        for node_id, one in reports.items()
    }
    own = blamed.get(leader_id, HealthReport())
    return blamed | {leader_id: replace(own, problems=(*own.problems, problem))}


def _attribute_clock_offset(
    view: View, reports: Mapping[str, HealthReport], leader_id: str
) -> Mapping[str, HealthReport]:
    """Attribute a clock offset to the leader if most nodes report the same offset from it."""
    offsets = Counter(
        problem
        for report in reports.values()
        for problem in report.problems
        if problem.reason == _LEADER_CLOCK_PROBLEM.reason
    )
    if not offsets or not leader_id:
        return reports
    ((offset, count),) = offsets.most_common(1)
    ready_count = sum(node.status.State == NodeState.READY for node in view.nodes.scan())
    if count < 2 or 2 * count <= ready_count:
        return reports
    adjusted_reports = {
        node_id: replace(report, problems=tuple(p for p in report.problems if p != offset))
        for node_id, report in reports.items()
    }
    leader_report = adjusted_reports.get(leader_id, HealthReport())
    return adjusted_reports | {
        leader_id: replace(leader_report, problems=(*leader_report.problems, _LEADER_CLOCK_PROBLEM))
    }


def _redact_problems(report: HealthReport) -> list[NodeProblem]:
    redacted = (
        replace(
            p, message=f"it has a problem ({p.reason}): ask the cluster's administrator", remedy=""
        )
        for p in report.problems
    )
    return [*dict.fromkeys(redacted)]


def format_doctor_command(hostname: str) -> str:
    """Return the `skep doctor` command for a node. The host name is untrusted, so it is quoted."""
    return f"skep doctor -H {shlex.quote(f'ssh://{sanitize_line(hostname)}')}"
