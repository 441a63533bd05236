"""The interface to Prometheus, analysis webhooks and the receivers of notifications."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from manager.outbound.credentials import HttpCredentials


class MetricsProvider(Protocol):
    """Sends HTTP requests; `server`, `webhook` and `address` are URLs.

    Every method raises Unavailable if the server does not respond.
    """

    async def query(self, server: str, query: str, credentials: HttpCredentials) -> float | None:
        """Return the current value of a query; None if there is no data.

        Errors:  InvalidArgument if the server refuses the query.
        """
        ...

    async def call_webhook(
        self, webhook: str, rollout: Mapping[str, object], credentials: HttpCredentials
    ) -> str:
        """Send a rollout to a webhook; return the rejection reason, or "" if it approves."""
        ...

    async def notify(
        self, address: str, body: Mapping[str, object], credentials: HttpCredentials
    ) -> None:
        """Send a notification. Errors: InvalidArgument if the failure is not retryable."""
        ...
