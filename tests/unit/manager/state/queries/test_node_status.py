"""The message of a ready node, which two loops write."""

from __future__ import annotations

from manager.state.objects.node import Node
from manager.state.queries.node_status import (
    NO_MESH_PREFIX,
    OVERLOADED_MESSAGE,
    mark_mesh_error,
    mark_overloaded,
)
from skep.api.types.nodes import NodeState, NodeStatus

READY = Node(id="n", status=NodeStatus(State=NodeState.READY))


def test_end_of_an_overload_keeps_the_message_about_the_mesh() -> None:
    unmeshed = mark_mesh_error(READY, "no address")

    both = mark_overloaded(unmeshed, is_overloaded=True)

    assert both.status.Message == f"{OVERLOADED_MESSAGE}; {NO_MESH_PREFIX}no address"
    assert mark_overloaded(both, is_overloaded=False) == unmeshed
    assert mark_overloaded(unmeshed, is_overloaded=False) is unmeshed


def test_change_of_the_mesh_keeps_the_message_about_the_overload() -> None:
    overloaded = mark_overloaded(READY, is_overloaded=True)

    both = mark_mesh_error(overloaded, "no address")

    assert mark_overloaded(both, is_overloaded=True) is both
    assert mark_mesh_error(both, "") == overloaded
