"""Nodes: the user's spec, the agent's description and volumes, and the status set by the leader."""

from __future__ import annotations

from enum import StrEnum
from typing import Any

from msgspec import Struct, field, msgpack
from msgspec.structs import replace

from manager.state.objects.interner import Interner
from manager.state.objects.meta import StoredObject, derive_id
from manager.state.objects.preview import EndedPreview
from manager.state.objects.task import TaskNetwork
from skep.api.reasons.nodes import NodeReason, parse_node_message
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.nodes import DrainState, NodeDescription, NodeRole, NodeSpec, NodeStatus


class IssuanceState(StrEnum):
    """The progress of issuing a node's certificate."""

    PENDING = "pending"
    ISSUED = "issued"
    RENEW = "renew"
    """The node must renew its certificate during a root rotation."""
    FAILED = "failed"


class NodeCertificate(Struct, frozen=True, kw_only=True):
    """The certificate of a node, and the role that it grants.

    `request` is the CSR, and `certificate` is the issued chain. Both are in PEM.
    """

    role: NodeRole = NodeRole.WORKER
    state: IssuanceState = IssuanceState.PENDING
    request: bytes = b""
    certificate: bytes = b""
    error: str = ""


class ManagerMember(Struct, frozen=True, gc=False, kw_only=True):
    """A manager's raft id, and the host:port where other managers reach it."""

    raft_id: int
    address: str


class NodeDrain(Struct, frozen=True, kw_only=True):
    """The state of a node's most recent drain.

    waits_for_jobs:  until the deadline, jobs may run to completion, and a task may keep running
                     while its replacement cannot be scheduled.
    forced:          the names of the tasks that were forcibly stopped at the deadline.
    stops_members:   members of replication groups stop at once, whatever their groups' state.
    """

    state: DrainState = DrainState.MOVING
    started_ns: int = 0
    deadline_ns: int = 0
    ended_ns: int = 0
    waits_for_jobs: bool = False
    forced: list[str] = field(default_factory=list)
    stops_members: bool = False


class NodeWireGuard(Struct, frozen=True, kw_only=True):
    """A node's address inside WireGuard, and its public keys in base64.

    next_public_key:  the key that it has announced in a rotation, but does not use yet.
    needs_new_key:    a rotation is due, and has not finished.
    source_address:   the address from which a leader saw it connect, if that is not its own.
    relay_slot:       from 1 to 15 if it passes packets on for other nodes; otherwise 0.
    is_ready:         it may get tasks with networks: its interface works, or is not used yet.
    is_encrypted:     it has confirmed that it sends and accepts traffic only inside WireGuard.
    """

    address: str
    public_key: str = ""
    next_public_key: str = ""
    key_created_ns: int = 0
    needs_new_key: bool = False
    source_address: str = ""
    relay_slot: int = 0
    is_ready: bool = False
    is_encrypted: bool = False

    @property
    def is_rotating(self) -> bool:
        """Whether the node is to replace its key."""
        return self.needs_new_key or bool(self.next_public_key)


_description_parts: Interner[Any] = Interner()


def intern_description(description: NodeDescription) -> NodeDescription:
    """Return an equal description that shares common parts with other nodes, to save memory."""
    parts = {name: getattr(description, name) for name in ("Platform", "Engine", "TLSInfo")}
    return replace(
        description,
        **{
            name: _description_parts.intern((name, msgpack.encode(part)), part)
            for name, part in parts.items()
        },
    )


class Node(StoredObject, frozen=True, kw_only=True):
    """A node. `spec.Role` is the desired role; `role` is the observed role.

    `manager` is set while the node is a raft member. Leader and reachability change too often to be
    stored: query Raft for them. `networks` are the node's own attachments, such as the ingress
    network; `gateway_networks` are its HTTP gateway's attachments. `host_networks` are the host
    machine's networks; None before schema 4, and for a node that runs an older release.
    `is_serving` is set while the node is down but other nodes can still reach its containers.
    `is_silent` is set while it is not down yet, but neither the leader nor its peers reach it.
    `offline_since_ns` is when the node last ceased to be ready; 0 if it is ready, or if unknown.
    `stop_announced_ns` is when it announced a restart or a shutdown; 0 once it is back.
    `ended_previews` were removed while it was down, and it has yet to delete their data.
    `session_key` is the digest of the public key with which it has last registered; "" if unknown.
    `wireguard` is None while WireGuard is off, and for a manager without an engine.
    """

    spec: NodeSpec = field(default_factory=NodeSpec)
    role: NodeRole = NodeRole.WORKER
    description: NodeDescription = field(default_factory=NodeDescription)
    status: NodeStatus = field(default_factory=NodeStatus)
    manager: ManagerMember | None = None
    certificate: NodeCertificate = field(default_factory=NodeCertificate)
    data_path_address: str = ""
    networks: list[TaskNetwork] = field(default_factory=list)
    gateway_networks: list[TaskNetwork] = field(default_factory=list)
    drain: NodeDrain | None = None
    host_networks: HostNetworks | None = None
    is_serving: bool = False
    offline_since_ns: int = 0
    stop_announced_ns: int = 0
    wireguard: NodeWireGuard | None = None
    is_silent: bool = False
    ended_previews: tuple[EndedPreview, ...] = ()
    session_key: str = ""

    def has_ended_preview(self, stack: str) -> bool:
        """Return whether the node may still have the data of a stack's removed preview."""
        return any(ended.stack == stack for ended in self.ended_previews)

    @property
    def reasons(self) -> frozenset[NodeReason]:
        """The reasons that the status states."""
        return parse_node_message(self.status.Message)

    @property
    def display_name(self) -> str:
        """The node's hostname, or its id until it has registered."""
        return self.description.Hostname or self.id


def node_volume_id(node_id: str, name: str) -> str:
    """Return the id of a node's volume."""
    return derive_id(f"{node_id}/{name}")


class NodeVolume(StoredObject, frozen=True, kw_only=True):
    """A named volume on one node. `storage` is a `VolumeStorage`; `owner` is its stack, if any.

    copy_of:  for a copy that a move or a restore has kept, the volume's name.
    writer:   a long-lived container outside the swarm that can write to the volume.
    preview_id:  the preview that has created the volume.
    """

    node_id: str = ""
    name: str = ""
    driver: str = "local"
    storage: str = VolumeStorage.LOCAL.value
    created_at: str = ""
    owner: str = ""
    copy_of: str = ""
    writer: str = ""
    preview_id: str = ""


class VolumeInventory(StoredObject, frozen=True, kw_only=True):
    """A node's last report of its volumes; the id is the node's.

    digest:          "" while a report is being stored.
    is_complete:     the report listed all of the node's named volumes.
    engine_version:  the reporting engine's version. A downgraded node may stop reporting.
    """

    digest: str = ""
    is_complete: bool = False
    engine_version: str = ""
