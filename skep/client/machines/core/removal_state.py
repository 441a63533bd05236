"""The state of the cluster and the machines from which a removal is planned."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from skep.api.types.cluster.drain_plans import DrainPlan
from skep.api.types.data.claims import ClaimStatus
from skep.api.types.data.volume_operations import VolumeOperationStatus
from skep.api.types.nodes import Node, NodeRole, NodeState, Reachability, has_engine
from skep.client.machines.core.local_data import (
    LocalData,
)
from skep.client.machines.core.record import EMPTY_RECORD, Departure, Record


class RemovalOptions(Struct, frozen=True, kw_only=True):
    """The user's flags. `force` accepts downtime, and only `delete_data` a loss."""

    force: bool = False
    delete_data: bool = False


class MachineState(Struct, frozen=True, kw_only=True):
    """A machine that has been identified as a target's.

    data:       None if its daemon does not answer.
    is_member:  its daemon is in the swarm.
    """

    destination: str
    record: Record = EMPTY_RECORD
    data: LocalData | None = None
    is_member: bool = False

    @property
    def has_recorded_package(self) -> bool:
        """Whether Skep's own commands have installed the package, and so may remove it."""
        former = self.record.former_packages
        return "skep" in self.record.packages or (bool(former) and "skep" not in former)


class Target(Struct, frozen=True, kw_only=True):
    """A node or a machine to remove.

    node:           None once the cluster has forgotten it.
    machine:        None if it stays untouched; `machine_error` says why, unless the user asked.
    departure:      what other nodes have, or will have after the moves and the drain.
    """

    name: str
    node: Node | None = None
    machine: MachineState | None = None
    machine_error: str = ""
    departure: Departure = Departure()

    @property
    def has_left(self) -> bool:
        """Whether its machine is in no swarm any more."""
        return self.machine is not None and not self.machine.is_member

    @property
    def can_drain(self) -> bool:
        """Whether it is a node that runs tasks, and answers the managers."""
        if self.node is None or self.has_left:
            return False
        return self.node.Status.State == NodeState.READY and has_engine(self.node.Description)


class ClusterState(Struct, frozen=True, kw_only=True):
    """The cluster's nodes and claims, and its dry runs of the moves and the drain.

    labels:            the swarm's.
    has_public_ports:  a service has a host name, or publishes a port.
    """

    nodes: Sequence[Node] = ()
    claims: Sequence[ClaimStatus] = ()
    moves: Sequence[VolumeOperationStatus] = ()
    labels: Mapping[str, str] = {}
    has_public_ports: bool = False
    move_error: str = ""
    drain: DrainPlan = DrainPlan(Hazards=[], Moves=[])


def is_manager(node: Node) -> bool:
    """Return whether a node is a manager, or is still being demoted."""
    return node.Spec.Role == NodeRole.MANAGER or node.ManagerStatus is not None


def is_reachable_manager(node: Node) -> bool:
    """Return whether a node is a manager whose vote arrives."""
    status = node.ManagerStatus
    return status is not None and status.Reachability == Reachability.REACHABLE


def list_remaining_claims(cluster: ClusterState, node_ids: set[str]) -> list[ClaimStatus]:
    """Return the claims on these nodes that no move takes along."""
    moved = {volume for move in cluster.moves for volume in move.Volumes}
    return [c for c in cluster.claims if c.NodeID in node_ids and moved.isdisjoint(c.Volumes)]
