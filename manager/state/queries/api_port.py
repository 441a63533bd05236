"""Decide which nodes serve the API's TLS port, and under which names."""

from __future__ import annotations

from hashlib import sha256
from typing import Final

from manager.state.core.query import View
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import Node
from skep.api.labels.table.api_port import TLS, TLS_DASHBOARD, TLS_NAMES, TLS_PORT, TLS_WORKERS
from skep.api.types.auth.api_port import ApiPortOrder, normalize_server_name
from skep.api.types.nodes import NodeRole

LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1", "::1")


def get_ca_fingerprint(view: View) -> str:
    """Return the fingerprint of the managers' CA; "" if the cluster has none."""
    authorities = next((cluster.api_authorities for cluster in view.clusters), None)
    return authorities.fingerprint if authorities else ""


def is_manager(node: Node) -> bool:
    """Return whether a node is a manager, and is not being demoted."""
    return node.role is NodeRole.MANAGER and node.spec.Role == NodeRole.MANAGER


def list_assigned_names(cluster: Cluster, node: Node) -> tuple[str, ...]:
    """Return the names that an administrator has given to a node."""
    shared = TLS_NAMES.read(cluster.spec.Labels) if is_manager(node) else ()
    return (*TLS_NAMES.read(node.spec.Labels), *shared)


def list_server_names(cluster: Cluster, node: Node) -> tuple[str, ...]:
    """Return a node's assigned names, then the address and the host name that it reports."""
    reported = map(normalize_server_name, (node.status.Addr, node.description.Hostname))
    loopback = LOOPBACK_NAMES if is_manager(node) else ()
    names = (*list_assigned_names(cluster, node), *reported, *loopback)
    return tuple(dict.fromkeys(filter(None, names)))


def build_order(cluster: Cluster, node: Node) -> ApiPortOrder | None:
    """Return the port that a node should serve; None if it should serve none."""
    labels, serves_as_manager = cluster.spec.Labels, is_manager(node)
    if not TLS.read(labels) or not (serves_as_manager or TLS_WORKERS.read(labels)):
        return None
    may_store_key = not (serves_as_manager and cluster.spec.EncryptionConfig.AutoLockManagers)
    inputs = (
        node.id,
        serves_as_manager,
        may_store_key,
        cluster.api_authorities and cluster.api_authorities.fingerprint,
        list_server_names(cluster, node),
    )
    return ApiPortOrder(
        port=TLS_PORT.read(labels),
        revision=sha256(repr(inputs).encode()).hexdigest()[:32],
        is_manager=serves_as_manager,
        has_dashboard=serves_as_manager and TLS_DASHBOARD.read(labels),
        may_store_key=may_store_key,
    )
