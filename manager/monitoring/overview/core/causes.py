"""Link findings to their nodes and stacks, and mark the faults of nodes that explain others."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.objects.owners import get_owner
from skep.api.types.monitoring.node_health import DISK_FAILED, DISK_HUNG
from skep.api.types.monitoring.overview import Finding

# If a node has several of these faults, the first explains the others.
_CAUSES: Final = (
    *("node-down", "node-disconnected", DISK_FAILED, DISK_HUNG, "disk-full", "node-paused"),
    *("node-silent", "path-silent", "path-blocked", "manager-stopped"),
)


def mark_causes(view: View, findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings with their `Stack`, `NodeID` and `IsCause`."""
    located = [_locate(view, finding) for finding in findings]
    faults = [f for f in located if f.Kind == "node" and f.NodeID and f.Reason in _CAUSES]
    causes: dict[str, Finding] = {}
    for fault in sorted(faults, key=lambda fault: _CAUSES.index(fault.Reason)):
        causes.setdefault(fault.NodeID, fault)
    return [replace(f, IsCause=True) if causes.get(f.NodeID) is f else f for f in located]


def _locate(view: View, finding: Finding) -> Finding:
    if finding.Kind == "service" and (service := view.services.find(name=finding.Name)):
        return replace(finding, Stack=get_owner(service))
    if finding.Kind == "node" and not finding.NodeID:
        nodes = view.nodes.by(name=finding.Name)
        return replace(finding, NodeID=nodes[0].id) if len(nodes) == 1 else finding
    return finding
