"""A node's swarm status, and the API states and errors that are derived from it."""

from __future__ import annotations

from enum import Enum, auto

from msgspec import Struct

from skep.api.errors import SkepError
from skep.api.remedies import NodeFault
from skep.api.swarm_errors import (
    CertificatesExpired,
    ManagerNotReady,
    ManagerRequired,
    NotManager,
    SwarmLocked,
)
from skep.api.types.nodes import NodeRole
from skep.api.types.swarm import LocalNodeState


class ManagerPhase(Enum):
    """The state of the local manager."""

    ABSENT = auto()  # no manager should run on this node
    STARTING = auto()  # also while the manager is restarting after an exit
    LOCKED = auto()
    SERVING = auto()


class SwarmStatus(Struct, frozen=True, kw_only=True):
    """A node's swarm status; outside a swarm, all fields have their defaults.

    `role` is the role in the node's certificate, or None without a certificate. `has_session` means
    that the node has registered with the managers, and `is_expired` that its certificate expired.
    `fault` is set if `error` needs an operator.
    """

    in_swarm: bool = False
    role: NodeRole | None = None
    manager: ManagerPhase = ManagerPhase.ABSENT
    has_session: bool = False
    is_expired: bool = False
    error: str = ""
    fault: NodeFault | None = None

    @property
    def is_manager(self) -> bool:
        """Whether the node is a manager, in any state."""
        return self.role is NodeRole.MANAGER

    @property
    def is_worker(self) -> bool:
        """Whether the node is a worker. False for a demoted node until its manager has stopped."""
        return self.role is NodeRole.WORKER and self.manager is ManagerPhase.ABSENT


def get_local_node_state(status: SwarmStatus) -> LocalNodeState:
    """Return `LocalNodeState` for GET /info."""
    if not status.in_swarm:
        return LocalNodeState.INACTIVE
    if status.manager is ManagerPhase.LOCKED:
        return LocalNodeState.LOCKED
    if status.error or status.is_expired:
        return LocalNodeState.ERROR
    return LocalNodeState.ACTIVE if status.has_session else LocalNodeState.PENDING


def is_control_available(status: SwarmStatus) -> bool:
    """Return whether the local manager serves the cluster API (`ControlAvailable` in GET /info)."""
    return status.in_swarm and status.manager is ManagerPhase.SERVING


def format_ping_header(status: SwarmStatus) -> str:
    """Return the `Swarm` header of GET /_ping."""
    state = get_local_node_state(status)
    if state is not LocalNodeState.ACTIVE:
        return state
    return f"{state}/{'manager' if is_control_available(status) else 'worker'}"


def get_manager_unavailable_error(status: SwarmStatus) -> SkepError | None:
    """Return the error for requests that need the local manager; None if it is available."""
    match status:
        case SwarmStatus(manager=ManagerPhase.SERVING):
            return None
        case SwarmStatus(manager=ManagerPhase.LOCKED):
            return SwarmLocked()
        case SwarmStatus(is_expired=True):
            return CertificatesExpired()
        case SwarmStatus(in_swarm=False) | SwarmStatus(role=None):
            return NotManager()
        case SwarmStatus(manager=ManagerPhase.STARTING) | SwarmStatus(role=NodeRole.MANAGER):
            return ManagerNotReady()
        case _:
            return ManagerRequired()
