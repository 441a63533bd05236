"""Report the machines that the leader has refused, because another one runs as their node."""

from __future__ import annotations

from collections.abc import Iterator

from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.queries.node_facts import collect_node_facts
from skep.api.remedies import NodeFault, describe_remedy
from skep.api.types.monitoring.overview import Finding, FindingLevel


def check_clones(view: View) -> Iterator[Finding]:
    """Yield a finding that names both machines, for each clone."""
    for record in view.node_machines:  # restricted users see none
        if not record.clones or (node := view.nodes.get(record.id)) is None:
            continue
        subject = FindingSubject("node", node.display_name, node.id)
        remedy = describe_remedy(NodeFault.CLONE, collect_node_facts(view, node, has_quorum=True))
        for clone in record.clones:
            message = (
                f"two machines have its identity: it runs at {node.status.Addr}, and "
                f"{clone.hostname} at {clone.address} is refused as a clone"
            )
            if clone.address == record.former_address:
                message += ". That machine was this node before, so its data may be newer"
            else:
                message += ". Their data may differ"
            yield subject.report(
                FindingLevel.WARNING, "node-cloned", message, "skep doctor", remedy
            )
