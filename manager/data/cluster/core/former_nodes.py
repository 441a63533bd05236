"""Let new nodes take the places of the nodes that a restored cluster had before."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import FormerNode
from manager.state.objects.node import Node
from manager.state.queries.node_status import is_up
from skep.api.types.nodes import NodeState


def find_successors(state: View | Transaction) -> list[tuple[FormerNode, Node]]:
    """Return each former node that is down or gone, with the one new node that has its hostname."""
    formers = [former for cluster in state.clusters for former in cluster.former_nodes]
    former_ids = {former.id for former in formers}
    new_nodes: dict[str, list[Node]] = {}
    for node in state.nodes if formers else ():
        if node.id not in former_ids and node.status.State == NodeState.READY:
            new_nodes.setdefault(node.description.Hostname, []).append(node)
    return [
        (former, candidates[0])
        for former in formers
        if len(candidates := new_nodes.get(former.hostname, [])) == 1
        and not is_up(state.nodes.get(former.id))
    ]


def pass_on_labels(tx: Transaction, former: FormerNode, successor_id: str) -> dict[str, str]:
    """Give a node the labels of a former node that it lacks, once; return them."""
    node = tx.nodes.require(successor_id)
    added = {key: value for key, value in former.labels.items() if key not in node.spec.Labels}
    if added:
        tx.nodes.update(replace(node, spec=replace(node.spec, Labels=node.spec.Labels | added)))
    for cluster in tx.clusters:
        others = [other for other in cluster.former_nodes if other.id != former.id]
        tx.clusters.update(replace(cluster, former_nodes=others))
    return added
