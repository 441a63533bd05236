"""Create keys and sign tokens. Both run in threads, as does the import of joserfc."""

# ruff: noqa: PLC0415

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from manager.identity.core.documents import ALGORITHM
from manager.state.objects.signing_key import SigningKey
from skep.api.ids import new_object_id

if TYPE_CHECKING:
    from joserfc.jwk import RSAKey

_KEY_BITS: Final = 2048


async def generate_key() -> SigningKey:
    """Return a new key pair, which is not stored yet."""
    return await asyncio.to_thread(_generate_key)


async def sign_claims(key: SigningKey, claims: Mapping[str, str | int]) -> str:
    """Return a signed JWT."""
    return await asyncio.to_thread(_sign_claims, key, claims)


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
