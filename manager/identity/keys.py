"""Create, list and rotate the signing keys, and issue workload identity tokens with them.

Key generation and signing run in threads, as does the import of joserfc.
"""

from __future__ import annotations

# ruff: noqa: PLC0415
import asyncio
from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from manager.identity.core.claims import TokenRequest, build_claims
from manager.identity.core.documents import ALGORITHM, describe_keys
from manager.identity.core.keyring import find_key, publish_key, rotate_keys
from manager.state.core.transaction import Transaction
from manager.state.interface import Store
from manager.state.objects.signing_key import SigningKey
from manager.state.refs import get_cluster
from manager.state.replicated_store import ReplicatedStore
from manager.upgrades.core.features import IDENTITY, FeatureUnavailable
from skep.api.ids import new_object_id
from skep.api.types.auth.identity import SigningKeyState, SigningKeyStatus

if TYPE_CHECKING:
    from joserfc.jwk import RSAKey

_KEY_BITS: Final = 2048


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
    """Return a JWT signed with `key`, or the active key.

    Errors:  FeatureUnavailable, NotLeader, ClockInDoubt.
    """
    now_ns = store.clock.read_signing_time_ns(store.view())
    key = key or await ensure_active_key(store)
    cluster = get_cluster(store.view().clusters)
    claims = build_claims(cluster, request, now_ns, new_object_id())
    return await asyncio.to_thread(_sign_claims, key, claims)


async def generate_key() -> SigningKey:
    """Return a new key pair, which is not stored yet."""
    return await asyncio.to_thread(_generate_key)


def _generate_key() -> SigningKey:
    from joserfc.jwk import RSAKey

    pair = RSAKey.generate_key(_KEY_BITS)
    return SigningKey(
        id=new_object_id(),
        private_pem=pair.as_pem(private=True).decode(),
        public_pem=pair.as_pem(private=False).decode(),
        public_jwk={name: str(value) for name, value in pair.as_dict(private=False).items()},
    )


def _sign_claims(key: SigningKey, claims: Mapping[str, str | int]) -> str:
    from joserfc import jwt

    return jwt.encode({"alg": ALGORITHM, "kid": key.id}, dict(claims), _load_key(key.private_pem))


@lru_cache(maxsize=1)  # loading validates the key, which takes 50 times as long as a signature
def _load_key(private_pem: str) -> RSAKey:
    from joserfc.jwk import RSAKey

    return RSAKey.import_key(private_pem)
