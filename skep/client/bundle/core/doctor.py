"""The lines that `skep doctor` would print on a node, from its report."""

from __future__ import annotations

from datetime import UTC, datetime

from skep.api.types.monitoring.diagnostics import NodeDiagnostics
from skep.client.core.diagnosis import (
    SwarmInfoView,
    diagnose_certificate,
    diagnose_disk,
    diagnose_node,
)


def diagnose_report(report: NodeDiagnostics) -> list[str]:
    """Return the problems that the client derives; those that the node finds are in `Problems`."""
    problems = []
    for disk in report.Disks[:1]:  # the data root
        problems += diagnose_disk(disk.Path, disk.FreeBytes)
    if (certificate := report.Certificate) is not None:
        times_s = certificate.NotBefore, certificate.NotAfter, report.Time
        problems += diagnose_certificate(*(datetime.fromtimestamp(t, UTC) for t in times_s))
    if report.Info is not None:
        swarm = report.Info.Swarm
        problems += diagnose_node(SwarmInfoView(swarm.LocalNodeState, Error=swarm.Error))
    return problems + [f"network: {difference}" for difference in report.Differences]
