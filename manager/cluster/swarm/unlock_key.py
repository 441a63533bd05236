"""Show the key that opens locked managers."""

from __future__ import annotations

from api.types.swarm import UnlockKeyResponse
from manager.cluster.env import ClusterEnv
from manager.cluster.swarm.cluster_object import the_cluster
from pki.tokens import unlock_key_text


async def show_unlock_key(env: ClusterEnv) -> UnlockKeyResponse:
    """Return the unlock key; "" if managers do not lock."""
    key = the_cluster(env.store.view().clusters).unlock_key
    env.note_key_shown()
    return UnlockKeyResponse(UnlockKey=unlock_key_text(key) if key else "")
