"""Show the key that unlocks autolocked managers."""

from __future__ import annotations

from api.types.swarm import UnlockKeyResponse
from manager.cluster.env import ClusterEnv
from manager.cluster.swarm.cluster_object import get_cluster
from pki.tokens import format_unlock_key


async def reveal_unlock_key(env: ClusterEnv) -> UnlockKeyResponse:
    """Return the unlock key; "" if autolock is off."""
    key = get_cluster(env.store.view().clusters).unlock_key
    env.on_unlock_key_shown()
    return UnlockKeyResponse(UnlockKey=format_unlock_key(key) if key else "")
