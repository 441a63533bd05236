"""External checks of a rollout: a Prometheus server, a webhook."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol


class Measurements(Protocol):
    """Sends queries over HTTP. All calls raise Unavailable, with the reason, without an answer."""

    async def value(self, server: str, query: str) -> float | None:
        """Return the present value of a query; None if there is no data.

        Errors:  InvalidArgument if the server refuses the query.
        """
        ...

    async def call_webhook(self, webhook: str, rollout: Mapping[str, object]) -> str:
        """Send a rollout to a webhook; return its refusal in words, "" if it approves."""
        ...
