"""The interface that verifies the ID tokens of providers."""

from __future__ import annotations

from typing import Any, Protocol

from manager.access.oidc.core.tokens import IdToken
from skep.api.types.providers import Provider


class IdTokenVerifier(Protocol):
    """Verifies ID tokens with the keys that it fetches from their providers."""

    async def verify(self, text: str, provider: Provider) -> IdToken:
        """Verify a provider's token. Errors: InvalidIdToken, ProviderUnavailable."""
        ...

    async def fetch_userinfo(self, access_token: str, provider: Provider) -> dict[str, Any]:
        """Return the claims at a provider's `/userinfo`; {} if it has no such endpoint.

        Call it after `verify`. Errors: ProviderUnavailable.
        """
        ...

    def get_failure(self, provider: Provider) -> str:
        """Return the reason why the last fetch of a provider's keys failed; "" if it did not."""
        ...
