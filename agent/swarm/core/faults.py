"""Decide which fault of a node needs an operator."""

from __future__ import annotations

from agent.swarm.core.address_change import list_other_managers
from agent.swarm.core.node_state import SavedNodeState
from skep.api.remedies import NodeFault
from skep.api.types.nodes import NodeRole


def find_fault(
    *,
    has_damaged_identity: bool,
    needs_join_token: bool,
    is_removed: bool,
    has_unusable_manager: bool,
) -> NodeFault | None:
    """Return the fault to repair first."""
    if has_damaged_identity:
        return NodeFault.IDENTITY
    if needs_join_token:
        return NodeFault.EXPIRED
    if is_removed:
        return NodeFault.REMOVED
    return NodeFault.MANAGER_STATE if has_unusable_manager else None


def is_only_manager(state: SavedNodeState, role: NodeRole | None) -> bool:
    """Return whether a node knows no manager but its own. An unknown role may be a manager's."""
    return role is not NodeRole.WORKER and not list_other_managers(state)
