"""Validate specs of nodes."""

from __future__ import annotations

from manager.state.core.names import quoted
from manager.state.core.storable import check_storable
from skep.api.errors import InvalidArgument
from skep.api.types.nodes import NodeAvailability, NodeRole, NodeSpec


def check_node_spec(spec: NodeSpec) -> None:
    """Reject an invalid node spec. Errors: InvalidArgument."""
    if spec.Role not in set(NodeRole):
        raise InvalidArgument(f"invalid Role: {quoted(spec.Role)}")
    check_availability(spec.Availability)
    check_storable(spec)


def check_availability(availability: str) -> None:
    """Reject an unknown availability. Errors: InvalidArgument."""
    if availability not in set(NodeAvailability):
        raise InvalidArgument(f"invalid Availability: {quoted(availability)}")
