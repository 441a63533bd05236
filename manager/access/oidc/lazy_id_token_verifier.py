"""Import the verifier of ID tokens, with aiohttp and joserfc, at the first login that needs it."""

from __future__ import annotations

import asyncio
import importlib
from typing import TYPE_CHECKING, Any

from skep.api.types.providers import Provider
from skep.process.clock import Clock

if TYPE_CHECKING:
    from manager.access.oidc.core.tokens import IdToken
    from manager.access.oidc.interface import IdTokenVerifier


class LazyIdTokenVerifier:
    """Implements `IdTokenVerifier`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._verifier: IdTokenVerifier | None = None

    async def verify(self, text: str, provider: Provider) -> IdToken:
        """Verify a provider's token. Errors: InvalidIdToken, ProviderUnavailable."""
        if self._verifier is None:
            name = "manager.access.oidc.id_token_verifier"
            module = await asyncio.to_thread(importlib.import_module, name)
            self._verifier = self._verifier or module.create_verifier(self._clock)
        return await self._verifier.verify(text, provider)

    async def fetch_userinfo(self, access_token: str, provider: Provider) -> dict[str, Any]:
        """Implement `IdTokenVerifier.fetch_userinfo`."""
        assert self._verifier is not None
        return await self._verifier.fetch_userinfo(access_token, provider)

    def get_failure(self, provider: Provider) -> str:
        """Return the reason why the last fetch of a provider's keys failed; "" if it did not."""
        return "" if self._verifier is None else self._verifier.get_failure(provider)
