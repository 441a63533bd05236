"""Errors about swarm membership, with Docker's messages. Managers and nodes raise them.

The HTTP status codes follow the /swarm operations of Engine API 1.56, including their use of 503.
"""

from __future__ import annotations

from typing import ClassVar, Final

from skep.api.cluster_errors import InvalidSpec, rpc_text
from skep.api.errors import Conflict, Internal, InvalidArgument, Unauthenticated, Unavailable

CLONE_REPORT_INTERVAL_S: Final = 10.0
"""How often a refused machine tells the leader that it still exists."""


class CloneRefused(Conflict):
    """Another machine runs as this node."""

    def __init__(self, node_name: str, address: str) -> None:
        super().__init__(
            f"this machine is a clone: it has the identity of the node {node_name}, which runs at "
            f"{address}. So it runs no tasks and no manager"
        )


class MachineUndecided(Unavailable):
    """The leader does not know yet whether a node has moved, or was cloned."""

    def __init__(self, address: str) -> None:
        super().__init__(
            f"a machine still answers at this node's former address {address}, so the leader waits "
            "to see whether this one is a clone"
        )


class NotInSwarm(Unavailable):
    """The node is not part of a swarm."""

    def __init__(self) -> None:
        super().__init__("This node is not part of a swarm")


class AlreadyInSwarm(Unavailable):
    """A node can be in one swarm only."""

    def __init__(self) -> None:
        super().__init__(
            'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm '
            "and join another one."
        )


class NotManager(Unavailable):
    """The request needs a manager, but the node is not part of a swarm."""

    def __init__(self) -> None:
        super().__init__(
            'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to '
            "connect this node to swarm and try again."
        )


class ManagerRequired(Unavailable):
    """The node is a worker, and the request needs a manager."""

    def __init__(self) -> None:
        super().__init__(
            "This node is not a swarm manager. Worker nodes can't be used to view or modify "
            "cluster state. Please run this command on a manager node or promote the current node "
            "to a manager."
        )


class ManagerNotReady(Unavailable):
    """The node's manager is not ready yet, or cannot reach the other managers."""

    def __init__(self) -> None:
        super().__init__(
            "This node is not a swarm manager. Manager is being prepared or has trouble "
            "connecting to the cluster."
        )


class SwarmLocked(Unavailable):
    """The manager's data is locked."""

    def __init__(self) -> None:
        super().__init__(
            "Swarm is encrypted and needs to be unlocked before it can be used. Please use "
            '"docker swarm unlock" to unlock it.'
        )


class CannotLeaveWhileLocked(Unavailable):
    """A locked manager cannot leave, because it cannot inform the other managers."""

    def __init__(self) -> None:
        super().__init__(
            "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore "
            "this message."
        )


class SwarmNotLocked(Conflict):
    """The manager is not locked."""

    def __init__(self) -> None:
        super().__init__("swarm is not locked")


class InvalidUnlockKey(Unauthenticated):
    """The key does not decrypt the manager's data."""

    def __init__(self) -> None:
        super().__init__("swarm could not be unlocked: invalid key provided")


class DamagedState(Internal):
    """A node's or a manager's files are unusable. Nothing was changed; the daemon adds a remedy."""


class CertificatesExpired(Unavailable):
    """The node's certificate expired while the node was down."""

    def __init__(self) -> None:
        super().__init__("Swarm certificates have expired. `docker info` shows their renewal.")


class JoinTimedOut(Unavailable):
    """The join request timed out; the join continues in the background."""

    def __init__(self, last_error: str = "") -> None:
        super().__init__(
            "Timeout was reached before node joined. The attempt to join the swarm will continue "
            'in the background. Use the "docker info" command to see the current swarm status of '
            "your node." + (f" So far: {last_error}" if last_error else "")
        )


class ManagerLeaves(Unavailable):
    """A manager's request to leave without `--force` is refused; `warning` explains why.

    The names of this class and its subclasses are sent over gRPC, so they must not change.
    """

    warning: ClassVar[str] = (
        "The only way to restore a swarm that has lost consensus is to reinitialize it with "
        "`--force-new-cluster`. Use `--force` to suppress this message."
    )

    def __init__(self, warning: str = "") -> None:
        super().__init__(
            "You are attempting to leave the swarm on a node that is participating as a manager. "
            f"{warning}{self.warning}"
        )


class LastManagerLeaves(ManagerLeaves):
    """The last manager cannot leave without destroying the swarm."""

    warning = (
        "Removing the last manager erases all current state of the swarm. Use `--force` to "
        "ignore this message. "
    )


class QuorumLeaves(ManagerLeaves):
    """The manager cannot leave, because the remaining managers would lose quorum."""

    def __init__(self, remaining: int, total: int) -> None:
        super().__init__(
            f"Removing this node leaves {remaining} managers out of {total}. Without a Raft quorum "
            "your swarm will be inaccessible. "
        )


class CutOffManagerLeaves(ManagerLeaves):
    """A partitioned manager cannot leave: it cannot tell whether the others would keep quorum."""

    def __init__(self) -> None:
        super().__init__("Doing so may lose the consensus of your cluster. ")


class MalformedJoinToken(InvalidArgument):
    """The text is not a join token."""

    def __init__(self) -> None:
        super().__init__("invalid join token")


class InvalidJoinToken(InvalidSpec):
    """The token belongs to another cluster, has been rotated, or has expired."""

    def __init__(self) -> None:
        super().__init__("A valid join token is necessary to join this cluster")


class FingerprintMismatch(InvalidArgument):
    """The remote CA does not match the fingerprint in the join token."""

    def __init__(self, expected: str) -> None:
        super().__init__(f"remote CA does not match fingerprint. Expected: {expected}")


class NoLeader(Unavailable):
    """There is no leader, because the managers have no quorum. Docker returns 500."""

    def __init__(self) -> None:
        super().__init__(
            rpc_text(
                "Unknown",
                "The swarm does not have a leader. It's possible that too few managers are "
                "online. Make sure more than half of the managers are online.",
            )
        )
