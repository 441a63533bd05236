"""`skep compatibility set`: switch the cluster to the behaviour of another release."""

from __future__ import annotations

from msgspec.structs import replace

from manager.cluster.env import ClusterEnv
from manager.cluster.swarm.cluster_object import get_cluster
from manager.core.features import COMPATIBILITY_LEVELS, FeatureUnavailable
from manager.core.rollout.changes import refresh_update_states
from manager.core.store.transaction import Transaction
from skep.api.compatibility import CompatibilityLevel


async def set_level(env: ClusterEnv, level: CompatibilityLevel) -> None:
    """Store the level; the nodes get it with their sessions. Errors: FeatureUnavailable."""

    def change(tx: Transaction) -> None:
        if tx.schema < COMPATIBILITY_LEVELS.schema:
            raise FeatureUnavailable(COMPATIBILITY_LEVELS)
        tx.clusters.update(replace(get_cluster(tx.clusters), compatibility_level=level))
        refresh_update_states(tx)

    await env.store.update(change)
