"""The facts about a node on which its remedy depends."""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from skep.api.remedies import NodeFacts
from skep.api.types.nodes import NodeRole


def get_node_ref(state: View | Transaction, node: Node) -> str:
    """Return the node's name if it is unique, and otherwise its id."""
    return node.display_name if state.nodes.count(name=node.display_name) == 1 else node.id


def collect_node_facts(state: View | Transaction, node: Node, *, has_quorum: bool) -> NodeFacts:
    """Return the facts for `describe_remedy`. The homes of all scopes count."""
    state = state.unfiltered
    is_manager = node.spec.Role == NodeRole.MANAGER
    return NodeFacts(
        ref=get_node_ref(state, node),
        is_only_manager=is_manager and state.nodes.count(wanted_role=NodeRole.MANAGER) == 1,
        is_manager=is_manager,
        has_quorum=has_quorum,
        has_homes=any(claim.node_id == node.id for claim in state.claims.scan()),
    )
