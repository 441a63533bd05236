"""A fake of `MetricsProvider`, with results that the test sets."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from manager.outbound.credentials import HttpCredentials
from skep.api.errors import SkepError, Unavailable


class FakeMetricsProvider:
    """Implements `MetricsProvider`. The keys of `values` are parts of queries; None is no data."""

    def __init__(self, **values: float | None) -> None:
        self.values = values
        self.queries: list[str] = []
        self.payloads: list[Mapping[str, object]] = []
        self.is_approving = True
        self.is_down = False
        self.refusals = 0
        self.credentials: dict[str, HttpCredentials] = {}
        self.notifications: list[tuple[str, Mapping[str, object]]] = []
        self.notify_errors: list[SkepError] = []
        self.hanging: set[str] = set()

    async def query(self, server: str, query: str, credentials: HttpCredentials) -> float | None:
        """Return the value whose key is in the query; a numeric query evaluates to itself."""
        self.queries.append(query)
        self.credentials[server] = credentials
        if self.is_down:
            raise Unavailable(f"{server}: connection refused")
        for word, value in self.values.items():
            if word in query:
                return value
        return float(query)

    async def call_webhook(
        self, webhook: str, rollout: Mapping[str, object], credentials: HttpCredentials
    ) -> str:
        """Record the payload, and approve or reject as configured."""
        self.payloads.append(rollout)
        self.credentials[webhook] = credentials
        if self.refusals:
            self.refusals -= 1
            return "status 500"
        return "" if self.is_approving else "status 403"

    async def notify(
        self, address: str, body: Mapping[str, object], credentials: HttpCredentials
    ) -> None:
        """Record a notification, unless its address hangs or an error is next."""
        self.credentials[address] = credentials
        if address in self.hanging:
            await asyncio.Event().wait()
        if self.notify_errors:
            raise self.notify_errors.pop(0)
        self.notifications.append((address, body))
