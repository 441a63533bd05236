"""A fake node.json, in memory."""

from __future__ import annotations

from pathlib import Path

from agent.swarm.core.node_state import SavedMark, SavedNodeState
from skep.api.errors import Internal


class FakeNodeFile:
    """Implements `NodeFile`; `history` records the writes."""

    def __init__(self, state: SavedNodeState | None = None, *, has_log: bool = False) -> None:
        self.directory = Path("/swarm")
        self.state = state
        self.has_log = has_log
        self.is_disk_full = False
        self.mark = SavedMark()
        self.refusal: str | None = None
        self.history: list[str] = []

    async def load(self) -> SavedNodeState | None:
        """Return the stored state."""
        return self.state

    async def recover(self) -> SavedNodeState | None:
        """Return the stored state."""
        return await self.load()

    async def mark_unfinished(self) -> None:
        """Do nothing: no crash interrupts the fake."""

    async def save(self, state: SavedNodeState) -> None:
        """Replace the stored state."""
        if self.is_disk_full:
            self.history.append("failed save")
            raise Internal(f"cannot write {self.directory}: No space left on device")
        self.history.append("save")
        self.state = state

    async def load_mark(self) -> SavedMark:
        """Return the disk's mark."""
        return self.mark

    async def save_mark(self, mark: SavedMark) -> None:
        """Replace the disk's mark."""
        self.mark = mark

    async def load_refusal(self) -> str | None:
        """Return why the machine is refused."""
        return self.refusal

    async def save_refusal(self, message: str) -> None:
        """Record that the machine is refused."""
        self.refusal = message

    async def clear_leftovers(self) -> None:
        """Delete leftover state."""
        await self.clear()

    async def clear(self) -> None:
        """Delete all state."""
        self.history.append("clear")
        self.state = self.refusal = None
        self.mark = SavedMark()
        self.has_log = False

    async def back_up(self) -> None:
        """Record a copy of the manager's state."""
        if self.has_log:
            self.history.append("back up")

    async def clear_manager(self) -> None:
        """Delete the manager's log."""
        self.history.append("clear manager")
        self.has_log = False

    async def has_manager(self) -> bool:
        """Return whether a manager's log exists."""
        return self.has_log
