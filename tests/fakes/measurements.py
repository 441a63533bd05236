"""Measurements as a test sets them."""

from __future__ import annotations

from collections.abc import Mapping

from api.errors import Unavailable


class FakeMeasurements:
    """Fulfils `Measurements`; `values` are by a word of the query, and None is no data."""

    def __init__(self, **values: float | None) -> None:
        self.values = values
        self.asked: list[str] = []
        self.payloads: list[Mapping[str, object]] = []
        self.is_approving = True
        self.is_away = False

    async def value(self, server: str, query: str) -> float | None:
        """Return the value whose word is in the query; a number is itself."""
        self.asked.append(query)
        if self.is_away:
            raise Unavailable(f"{server}: connection refused")
        for word, value in self.values.items():
            if word in query:
                return value
        return float(query)

    async def call_webhook(self, webhook: str, rollout: Mapping[str, object]) -> str:
        """Record the payload, and answer as the test says."""
        self.payloads.append(rollout)
        return "" if self.is_approving else "status 403"
