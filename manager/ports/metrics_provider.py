"""External servers of a rollout: Prometheus, a webhook, and a receiver of notifications."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from manager.core.credentials import HttpCredentials


class MetricsProvider(Protocol):
    """Sends HTTP requests. Without a response, each call raises Unavailable with the reason."""

    async def query(self, server: str, query: str, credentials: HttpCredentials) -> float | None:
        """Return the current value of a query; None if there is no data.

        Errors:  InvalidArgument if the server refuses the query.
        """
        ...

    async def call_webhook(
        self, webhook: str, rollout: Mapping[str, object], credentials: HttpCredentials
    ) -> str:
        """Send a rollout to a webhook; return why it rejects, "" if it approves."""
        ...

    async def notify(
        self, address: str, body: Mapping[str, object], credentials: HttpCredentials
    ) -> None:
        """Send a notification. Errors: InvalidArgument if another attempt cannot help."""
        ...
