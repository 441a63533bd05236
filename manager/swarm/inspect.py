"""Inspect the swarm and its unlock key, and build the swarm section of `docker info`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import lru_cache, partial

from msgspec import UNSET, UnsetType
from msgspec.structs import asdict, replace

from manager.ca.issue import CaEnv
from manager.routing.env import ClusterEnv
from manager.services.core.ignored import list_ignored_swarm_fields
from manager.state.objects.cluster import Cluster
from manager.state.refs import get_cluster
from skep.api.swarm_errors import NoLeader
from skep.api.types.nodes import TLSInfo
from skep.api.types.objects import ObjectVersion
from skep.api.types.swarm import (
    ClusterInfo,
    JoinTokens,
    PeerNode,
    Swarm,
    SwarmInfo,
    UnlockKeyResponse,
)
from skep.pki.certificates import tls_info
from skep.pki.tokens import format_unlock_key
from skep.process.times import to_api_time

_FRAGILE_MANAGER_COUNT = 2
TWO_MANAGERS_WARNING = (
    "WARNING: Running Swarm in a two-manager configuration. This configuration provides no fault "
    "tolerance, and poses a high risk to lose control over the cluster: add a third manager."
)


async def inspect_swarm(env: ClusterEnv) -> Swarm:
    """Return the swarm, with its join tokens."""
    cluster = get_cluster(env.store.view().clusters)
    tokens = JoinTokens(Worker=cluster.root.worker_token, Manager=cluster.root.manager_token)
    return Swarm(**asdict(_to_info(cluster)), JoinTokens=tokens)


async def describe_swarm(env: ClusterEnv, *, has_leader: bool = True) -> SwarmInfo:
    """Return the manager's part of `docker info` from local state, so it works without a leader.

    The agent adds its own address and state.
    """
    view = env.store.view()
    cluster: ClusterInfo | UnsetType = next((_to_info(cluster) for cluster in view.clusters), UNSET)
    managers = [node for node in view.nodes.by(membership="manager") if node.manager is not None]
    warnings = [TWO_MANAGERS_WARNING] if len(managers) == _FRAGILE_MANAGER_COUNT else []
    if cluster is not UNSET:  # warn here, since `swarm init` and `update` cannot return warnings
        ignored = list_ignored_swarm_fields(cluster.Spec, view.schema)
        warnings += [f"WARNING: {text}" for text in ignored]
    return SwarmInfo(
        NodeID=env.node_id,
        ControlAvailable=True,
        LocalNodeState="active",
        Error="" if has_leader else NoLeader().message,
        RemoteManagers=[
            PeerNode(NodeID=node.id, Addr=node.manager.address)
            for node in managers
            if node.manager is not None
        ],
        Nodes=len(view.nodes),
        Managers=len(managers),
        Cluster=cluster,
        Warnings=warnings or UNSET,
    )


def reveal_unlock_key(
    env: CaEnv,
) -> tuple[UnlockKeyResponse, Callable[[], Awaitable[None]] | None]:
    """Return the unlock key, which is "" if autolock is off.

    If the key is new, also return a callback that locks the managers with the new key. Invoke the
    callback only after the key has been sent to the client.
    """
    key = get_cluster(env.store.view().clusters).unlock_key
    response = UnlockKeyResponse(UnlockKey=format_unlock_key(key) if key else "")
    is_new = bool(key) and not env.autolock.is_adopted(key)
    return response, partial(env.autolock.adopt, key) if is_new else None


def _to_info(cluster: Cluster) -> ClusterInfo:
    """Return the swarm's public information, without join tokens or keys."""
    return ClusterInfo(
        ID=cluster.id,
        Version=ObjectVersion(Index=cluster.meta.version_index),
        CreatedAt=to_api_time(cluster.meta.created_ns),
        UpdatedAt=to_api_time(cluster.meta.updated_ns),
        Spec=replace(cluster.spec, CAConfig=replace(cluster.spec.CAConfig, SigningCAKey="")),
        TLSInfo=_tls_info(cluster.root.certificate),
        RootRotationInProgress=cluster.root.rotation is not None,
        DefaultAddrPool=cluster.address_pools,
        SubnetSize=cluster.subnet_size,
        DataPathPort=cluster.data_path_port,
    )


@lru_cache(maxsize=4)
def _tls_info(root: str) -> TLSInfo:
    return tls_info(root.encode()) if root else TLSInfo()
