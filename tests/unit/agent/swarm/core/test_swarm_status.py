"""A node's swarm status, as the API shows it."""

from __future__ import annotations

import pytest

from agent.swarm.core.swarm_status import (
    ManagerPhase,
    SwarmStatus,
    format_ping_header,
    get_local_node_state,
    is_control_available,
)
from skep.api.types.nodes import NodeRole

WORKER = SwarmStatus(in_swarm=True, role=NodeRole.WORKER, has_session=True)
MANAGER = SwarmStatus(
    in_swarm=True, role=NodeRole.MANAGER, has_session=True, manager=ManagerPhase.SERVING
)


@pytest.mark.parametrize(
    ("status", "state", "control", "header"),
    [
        (SwarmStatus(), "inactive", False, "inactive"),
        (SwarmStatus(in_swarm=True), "pending", False, "pending"),
        (WORKER, "active", False, "active/worker"),
        (MANAGER, "active", True, "active/manager"),
        (
            SwarmStatus(in_swarm=True, role=NodeRole.MANAGER, manager=ManagerPhase.LOCKED),
            "locked",
            False,
            "locked",
        ),
        (SwarmStatus(in_swarm=True, role=NodeRole.WORKER, error="no"), "error", False, "error"),
        (SwarmStatus(in_swarm=True, is_expired=True), "error", False, "error"),
    ],
)
def test_state_control_and_header(
    status: SwarmStatus, state: str, control: bool, header: str
) -> None:
    """`docker info` and the CLI's ping read these values."""
    assert state == get_local_node_state(status)
    assert control is is_control_available(status)
    assert header == format_ping_header(status)
