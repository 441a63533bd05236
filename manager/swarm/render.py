"""Convert the stored cluster object to its API form."""

from __future__ import annotations

from functools import lru_cache

from msgspec.structs import asdict, replace

from manager.state.objects.cluster import Cluster
from skep.api.types.nodes import TLSInfo
from skep.api.types.objects import ObjectVersion
from skep.api.types.swarm import ClusterInfo, JoinTokens, Swarm, SwarmSpec
from skep.pki.certificates import tls_info
from skep.process.times import to_api_time


def to_info(cluster: Cluster) -> ClusterInfo:
    """Return the swarm's public information, without join tokens or keys."""
    return ClusterInfo(
        ID=cluster.id,
        Version=ObjectVersion(Index=cluster.meta.version_index),
        CreatedAt=to_api_time(cluster.meta.created_ns),
        UpdatedAt=to_api_time(cluster.meta.updated_ns),
        Spec=_without_signing_key(cluster.spec),
        TLSInfo=_tls_info(cluster.root.certificate),
        RootRotationInProgress=cluster.root.rotation is not None,
        DefaultAddrPool=cluster.address_pools,
        SubnetSize=cluster.subnet_size,
        DataPathPort=cluster.data_path_port,
    )


def to_swarm(cluster: Cluster) -> Swarm:
    """Return the swarm's information, including its join tokens."""
    tokens = JoinTokens(Worker=cluster.root.worker_token, Manager=cluster.root.manager_token)
    return Swarm(**asdict(to_info(cluster)), JoinTokens=tokens)


def _without_signing_key(spec: SwarmSpec) -> SwarmSpec:
    return replace(spec, CAConfig=replace(spec.CAConfig, SigningCAKey=""))


@lru_cache(maxsize=4)
def _tls_info(root: str) -> TLSInfo:
    return tls_info(root.encode()) if root else TLSInfo()
