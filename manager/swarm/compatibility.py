"""`skep compatibility set`: switch the cluster to the behaviour of another release."""

from __future__ import annotations

from msgspec.structs import replace

from manager.rollouts.core.changes import refresh_update_states
from manager.routing.env import ClusterEnv
from manager.state.cluster_object import get_cluster
from manager.state.core.transaction import Transaction
from manager.upgrades.core.features import COMPATIBILITY_LEVELS, FeatureUnavailable
from skep.api.compatibility import CompatibilityLevel


async def set_level(env: ClusterEnv, level: CompatibilityLevel) -> None:
    """Store the level; the nodes get it with their sessions. Errors: FeatureUnavailable."""

    def change(tx: Transaction) -> None:
        if tx.schema < COMPATIBILITY_LEVELS.schema:
            raise FeatureUnavailable(COMPATIBILITY_LEVELS)
        tx.clusters.update(replace(get_cluster(tx.clusters), compatibility_level=level))
        refresh_update_states(tx)

    await env.store.update(change)
