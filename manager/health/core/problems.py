"""Findings about the problems that nodes report of themselves."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from skep.api.labels.certificate import list_host_names
from skep.api.types.node_health import HealthReport, NodeProblem
from skep.api.types.nodes import NodeState
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level
from skep.process.printable import sanitize_line

_MAX_SEPARATE_NODES: Final = 3
_LEADERS_CLOCK: Final = NodeProblem(
    reason="clock-offset",
    message="it is the leader, and its clock differs from those of most nodes, so certificates and "
    "tokens may be refused: synchronize the clocks, as with `timedatectl set-ntp true`",
    is_error=False,
)


def check_node_problems(
    view: View, reports: Mapping[str, HealthReport], leader_id: str, *, shows_text: bool
) -> Iterator[Finding]:
    """Report each node's problems. A problem that many nodes share is one finding.

    shows_text: the user may read the nodes' messages, which can name any scope's objects.
    """
    names_by_problem: dict[NodeProblem, list[str]] = {}
    for node_id, report in _blame_leaders_clock(view, reports, leader_id).items():
        if (node := view.nodes.get(node_id)) is not None:
            for problem in report.problems if shows_text else _hide_text(report):
                names_by_problem.setdefault(problem, []).append(node.display_name)
    for problem, names in names_by_problem.items():
        if problem.reason == "network-starting" and not _has_public_service(view):
            continue  # the node cannot know that it has nothing to open
        level = Level.ERROR if problem.is_error else Level.WARNING
        if len(names) > _MAX_SEPARATE_NODES:
            message = f"{join_names(names)}: {problem.message}"
            command = suggest_doctor(min(names))
            yield FindingSubject("cluster").report(level, problem.reason, message, command)
            continue
        for name in names:
            subject = FindingSubject("node", name)
            yield subject.report(level, problem.reason, problem.message, suggest_doctor(name))


def _has_public_service(view: View) -> bool:
    """Return whether a service publishes a port, or has a host name at the gateway."""
    services = view.unfiltered.services.scan()
    return any(s.endpoint.Ports or list_host_names(s.spec.Labels) for s in services)


def _blame_leaders_clock(
    view: View, reports: Mapping[str, HealthReport], leader_id: str
) -> Mapping[str, HealthReport]:
    """Nodes compare their clocks with the leader's. If most find the same offset, it is wrong."""
    offsets = Counter(
        problem
        for report in reports.values()
        for problem in report.problems
        if problem.reason == _LEADERS_CLOCK.reason
    )
    if not offsets or not leader_id:
        return reports
    ((offset, count),) = offsets.most_common(1)
    ready_count = sum(node.status.State == NodeState.READY for node in view.nodes.scan())
    if count < 2 or 2 * count <= ready_count:
        return reports
    blamed = {
        node_id: replace(report, problems=tuple(p for p in report.problems if p != offset))
        for node_id, report in reports.items()
    }
    own = blamed.get(leader_id, HealthReport())
    return blamed | {leader_id: replace(own, problems=(*own.problems, _LEADERS_CLOCK))}


def _hide_text(report: HealthReport) -> list[NodeProblem]:
    hidden = (
        replace(p, message=f"it has a problem ({p.reason}): ask the cluster's administrator")
        for p in report.problems
    )
    return [*dict.fromkeys(hidden)]


def suggest_doctor(hostname: str) -> str:
    """Return the command that checks a node. The node chose its name, so it is quoted."""
    return f"skep doctor -H {shlex.quote(f'ssh://{sanitize_line(hostname)}')}"
