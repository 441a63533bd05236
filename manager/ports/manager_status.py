"""Status of managers, as they see themselves."""

from __future__ import annotations

from typing import Protocol

from msgspec import Struct


class OwnStatus(Struct, frozen=True, kw_only=True):
    """A manager's own status.

    `leader` is a raft id, 0 for none; `schema` is the newest store schema that the manager reads.
    """

    node_id: str
    raft_id: int
    term: int
    leader: int
    commit_index: int
    applied_index: int
    version: str
    schema: int


class Statuses(Protocol):
    """Reads the status of managers."""

    def own(self) -> OwnStatus:
        """Return this manager's status."""
        ...

    async def of(self, address: str) -> OwnStatus:
        """Return the status of the manager at this address. Errors: Unavailable."""
        ...
