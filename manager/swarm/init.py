"""`docker swarm init`: build the cluster object and the first node, or adapt a restored backup."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from manager.allocator.core.host_networks import DEFAULT_POOL
from manager.ca.change import create_root_ca, without_signing_key
from manager.ca.issuer import Issuer
from manager.inventory.core.changes import forget_node
from manager.nodes.core.validate import check_availability
from manager.nodes.operations import latest_expiry_ns
from manager.services.core.backup_admission import check_backup_values
from manager.state.core.swarm_spec import DEFAULTS, merge_spec
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import IssuanceState, Node, NodeCertificate
from manager.swarm.core.validate import (
    DEFAULT_SUBNET_SIZE,
    check_address_pools,
    check_data_path_port,
    check_swarm_spec,
)
from manager.wireguard.core.phases import ENCRYPTED_FROM_THE_START
from manager.wireguard.core.settings import check_port
from skep.api.labels.check import normalize_labels
from skep.api.labels.log import check_and_log_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.wireguard import WIREGUARD
from skep.api.types.nodes import (
    NodeAvailability,
    NodeDescription,
    NodeRole,
    NodeSpec,
    NodeState,
    NodeStatus,
)
from skep.api.types.swarm import SwarmInitRequest
from skep.pki.tokens import new_unlock_key

DEFAULT_DATA_PATH_PORT = 4789


def new_cluster(cluster_id: str, request: SwarmInitRequest, issuer: Issuer) -> Cluster:
    """Return the cluster object for an init request, with its CA and tokens.

    Errors:  InvalidArgument, before anything is created.
    """
    spec = normalize_labels(merge_spec(request.Spec, DEFAULTS))
    is_autolocked = spec.EncryptionConfig.AutoLockManagers or request.AutoLockManagers
    spec = replace(
        spec, EncryptionConfig=replace(spec.EncryptionConfig, AutoLockManagers=is_autolocked)
    )
    check_swarm_spec(spec)
    check_and_log_labels(spec.Labels, LabelScope.SWARM)
    check_backup_values(spec.Labels)
    check_address_pools(request.DefaultAddrPool, request.SubnetSize)
    check_data_path_port(request.DataPathPort)
    cluster = Cluster(
        id=cluster_id,
        spec=replace(spec, CAConfig=without_signing_key(spec.CAConfig)),
        root=create_root_ca(issuer, spec.CAConfig),
        unlock_key=new_unlock_key() if is_autolocked else b"",
        address_pools=request.DefaultAddrPool or [DEFAULT_POOL],
        subnet_size=request.SubnetSize or DEFAULT_SUBNET_SIZE,
        data_path_port=request.DataPathPort or DEFAULT_DATA_PATH_PORT,
    )
    check_port(spec.Labels, cluster)
    is_encrypted = WIREGUARD.read(spec.Labels)
    return replace(cluster, wireguard=ENCRYPTED_FROM_THE_START) if is_encrypted else cluster


def new_node(
    node_id: str, availability: str, description: NodeDescription, certificate: bytes
) -> Node:
    """Return the node of the first manager. Errors: InvalidArgument."""
    availability = availability.lower() or NodeAvailability.ACTIVE.value
    check_availability(availability)
    return Node(
        id=node_id,
        spec=NodeSpec(Role=NodeRole.MANAGER.value, Availability=availability),
        role=NodeRole.MANAGER,
        description=description,
        status=NodeStatus(State=NodeState.UNKNOWN),
        certificate=NodeCertificate(
            role=NodeRole.MANAGER, state=IssuanceState.ISSUED, certificate=certificate
        ),
    )


def list_former_managers(nodes: Iterable[Node]) -> list[Node]:
    """Return the manager nodes of a restored backup."""
    return [node for node in nodes if node.role is NodeRole.MANAGER]


def find_former_node(managers: Sequence[Node], hostname: str, address: str) -> Node | None:
    """Return the manager node in a restored backup that corresponds to this machine, if any.

    Matches by host name, or else by address (`host:port`). Returns None if the match is ambiguous.
    """
    same_hostname = [node for node in managers if node.description.Hostname == hostname]
    matches = same_hostname or [
        node for node in managers if node.manager and node.manager.address == address
    ]
    return matches[0] if len(matches) == 1 else None


def remove_former_managers(tx: Transaction) -> None:
    """Remove all former managers from a restored state.

    Their certificates are revoked: managers that still run belong to the old cluster, and must join
    again. Workers stay, and are expected to reconnect.
    """
    for cluster in tx.clusters:
        removed = dict(cluster.removed_nodes)
        for node in list_former_managers(tx.nodes):
            tx.nodes.remove(node.id)
            forget_node(tx, node.id)
            removed[node.id] = latest_expiry_ns(cluster, tx.now_ns)
        tx.clusters.update(replace(cluster, removed_nodes=removed))
