"""The interface through which the store proposes Raft entries and performs linearizable reads."""

from __future__ import annotations

from typing import Protocol


class Proposer(Protocol):
    """Commits entries, and confirms that the local state is current."""

    async def propose(self, data: bytes) -> int:
        """Propose an entry; return its log index once it is committed and applied locally.

        Errors:  NotDone (including NotLeader) if it will never be committed; OutcomeUnknown.
        """
        ...

    async def read_barrier(self) -> None:
        """Wait until the local state includes everything committed before the call.

        Errors:  Unavailable if there is no leader for a few seconds.
        """
        ...
