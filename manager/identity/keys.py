"""Create, list and rotate the signing keys, and issue workload identity tokens with them."""

from __future__ import annotations

from manager.identity.core.claims import TokenRequest, build_claims
from manager.identity.core.documents import describe_keys
from manager.identity.core.keyring import find_key, publish_key, rotate_keys
from manager.identity.signing import generate_key, sign_claims
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from manager.state.objects.signing_key import SigningKey
from manager.state.refs import get_cluster
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.core.features import IDENTITY, FeatureUnavailable
from skep.api.ids import new_object_id
from skep.api.types.identity import SigningKeyState, SigningKeyStatus


async def ensure_active_key(store: Store) -> SigningKey:
    """Return the active key. The leader creates the first key when it is first needed.

    Errors:  FeatureUnavailable, NotLeader.
    """
    view = store.view()
    if key := find_key(view, SigningKeyState.ACTIVE):
        return key
    if view.schema < IDENTITY.schema:
        raise FeatureUnavailable(IDENTITY)
    new_key = await generate_key()

    def change(tx: Transaction) -> SigningKey:
        return find_key(tx, SigningKeyState.ACTIVE) or publish_key(tx, new_key)

    return await store.update(change)


async def list_keys(store: Store) -> list[SigningKeyStatus]:
    """Return the public keys; there is at least one. Errors: FeatureUnavailable, NotLeader."""
    await ensure_active_key(store)
    return describe_keys(store.view())


async def rotate_key(
    store: Store, *, activate_now: bool, revoke_others: bool
) -> list[SigningKeyStatus]:
    """Publish the next key, and optionally activate it; return all keys. Errors: Conflict."""
    new_key = await generate_key()
    await store.update(
        lambda tx: rotate_keys(tx, new_key, activate_now=activate_now, revoke_others=revoke_others)
    )
    return describe_keys(store.view())


async def issue_token(
    store: ReplicatedStore, request: TokenRequest, key: SigningKey | None = None
) -> str:
    """Return a JWT signed with `key`, or the active key. Errors: FeatureUnavailable, NotLeader."""
    key = key or await ensure_active_key(store)
    cluster = get_cluster(store.view().clusters)
    return await sign_claims(key, build_claims(cluster, request, store.now_ns(), new_object_id()))
