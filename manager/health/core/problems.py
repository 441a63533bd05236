"""Findings about the problems that nodes report of themselves."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from api.types.node_health import HealthReport, NodeProblem
from api.types.overview import Finding
from api.types.overview import FindingLevel as Level
from manager.core.store.query import View
from manager.overview.core.finding import FindingSubject, join_names
from process.printable import sanitize_line

_MAX_SEPARATE_NODES: Final = 3


def check_node_problems(
    view: View, reports: Mapping[str, HealthReport], *, shows_text: bool
) -> Iterator[Finding]:
    """Report each node's problems. A problem that many nodes share is one finding.

    shows_text: the user may read the nodes' messages, which can name any scope's objects.
    """
    names_by_problem: dict[NodeProblem, list[str]] = {}
    for node_id, report in reports.items():
        if (node := view.nodes.get(node_id)) is not None:
            for problem in report.problems if shows_text else _hide_text(report):
                names_by_problem.setdefault(problem, []).append(node.display_name)
    for problem, names in names_by_problem.items():
        level = Level.ERROR if problem.is_error else Level.WARNING
        if len(names) > _MAX_SEPARATE_NODES:
            message = f"{join_names(names)}: {problem.message}"
            command = suggest_doctor(min(names))
            yield FindingSubject("cluster").report(level, problem.reason, message, command)
            continue
        for name in names:
            subject = FindingSubject("node", name)
            yield subject.report(level, problem.reason, problem.message, suggest_doctor(name))


def _hide_text(report: HealthReport) -> list[NodeProblem]:
    hidden = (
        replace(p, message=f"it has a problem ({p.reason}): ask the cluster's administrator")
        for p in report.problems
    )
    return [*dict.fromkeys(hidden)]


def suggest_doctor(hostname: str) -> str:
    """Return the command that checks a node. The node chose its name, so it is quoted."""
    return f"skep doctor -H {shlex.quote(f'ssh://{sanitize_line(hostname)}')}"
