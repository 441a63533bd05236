"""Findings about managers whose Raft log is on a hung disk."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from manager.reporting.finding import FindingSubject
from skep.api.types.monitoring.node_health import DISK_HUNG, HealthReport
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level


def check_manager_disks(
    names_by_id: Mapping[str, str], reports: Mapping[str, HealthReport], leader_id: str
) -> Iterator[Finding]:
    """Report a leader that cannot write, and name each disk that no node's report names.

    A standalone manager sends no report, and no node can register with such a leader.
    """
    command = "skep cluster status"
    for node_id, name in names_by_id.items():
        if node_id == leader_id:
            message = (
                f"nothing can change: the disk of the leader, {name}, does not answer, and no "
                "other manager has taken over"
            )
            subject = FindingSubject("cluster", node_id=node_id)
            yield subject.report(Level.ERROR, "leader-cannot-write", message, command)
        report = reports.get(node_id)
        if report is None or all(problem.reason != DISK_HUNG for problem in report.problems):
            message = (
                "the disk of its manager does not answer, so the manager does not vote: see "
                "`dmesg` there, and check the device"
            )
            subject = FindingSubject("node", name, node_id)
            yield subject.report(Level.ERROR, DISK_HUNG, message, command)
