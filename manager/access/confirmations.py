"""The confirmations by which the leader knows that nodes enforce the access policy."""

from __future__ import annotations

from collections.abc import Collection
from typing import Protocol


class NodeConfirmations(Protocol):
    """Waits until nodes confirm that they enforce the policy."""

    async def wait_confirmed(self, node_ids: Collection[str], timeout_s: float) -> list[str]:
        """Wait until some nodes enforce the current state; return those that do not in time."""
        ...
