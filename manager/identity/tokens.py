"""Issue identity tokens."""

from __future__ import annotations

from manager.identity.core.claims import TokenRequest, build_claims
from manager.identity.keys import ensure_active_key
from manager.identity.signing import sign_claims
from manager.state.cluster_object import get_cluster
from manager.state.objects.signing_key import SigningKey
from manager.state.replicated_store import ReplicatedStore
from skep.api.ids import new_object_id


async def issue_token(
    store: ReplicatedStore, request: TokenRequest, key: SigningKey | None = None
) -> str:
    """Return a JWT, by default signed with the active key. Errors: as `ensure_active_key`."""
    key = key or await ensure_active_key(store)
    cluster = get_cluster(store.view().clusters)
    return await sign_claims(key, build_claims(cluster, request, store.now_ns(), new_object_id()))
