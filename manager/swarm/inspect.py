"""Inspect the swarm, and build the swarm section of `docker info`."""

from __future__ import annotations

from msgspec import UNSET, UnsetType

from manager.routing.env import ClusterEnv
from manager.services.core.ignored import list_ignored_swarm_fields
from manager.state.cluster_object import get_cluster
from manager.swarm.render import to_info, to_swarm
from skep.api.swarm_errors import NoLeader
from skep.api.types.swarm import ClusterInfo, PeerNode, Swarm, SwarmInfo

_FRAGILE_MANAGER_COUNT = 2
TWO_MANAGERS_WARNING = (
    "WARNING: Running Swarm in a two-manager configuration. This configuration provides no fault "
    "tolerance, and poses a high risk to lose control over the cluster: add a third manager."
)


async def inspect_swarm(env: ClusterEnv) -> Swarm:
    """Return the swarm, with its join tokens."""
    return to_swarm(get_cluster(env.store.view().clusters))


async def describe_swarm(env: ClusterEnv, *, has_leader: bool = True) -> SwarmInfo:
    """Return the manager's part of `docker info` from local state, so it works without a leader.

    The agent adds its own address and state.
    """
    view = env.store.view()
    cluster: ClusterInfo | UnsetType = next((to_info(cluster) for cluster in view.clusters), UNSET)
    managers = [node for node in view.nodes.by(membership="manager") if node.manager is not None]
    warnings = [TWO_MANAGERS_WARNING] if len(managers) == _FRAGILE_MANAGER_COUNT else []
    if cluster is not UNSET:  # the responses to `swarm init` and `update` have no room for these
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
