"""Interface to the storage of a node's swarm membership."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

from agent.swarm.core.node_state import SavedMark, SavedNodeState


class NodeFile(Protocol):
    """The node's swarm state directory, which contains node.json."""

    @property
    def directory(self) -> Path:
        """The directory that the node and its manager share."""
        ...

    async def load(self) -> SavedNodeState | None:
        """Return the stored state; None if the node is in no swarm.

        Errors:  Internal; DamagedState if it is damaged, or missing beside a member's other files.
        """
        ...

    async def recover(self) -> SavedNodeState | None:
        """Like `load`, and repair node.json, or complete an interrupted init or leave."""
        ...

    async def mark_unfinished(self) -> None:
        """Let the next `recover` delete the files, unless `save` comes first. Errors: Internal."""
        ...

    async def save(self, state: SavedNodeState) -> None:
        """Replace the stored state durably. Errors: Internal."""
        ...

    async def load_mark(self) -> SavedMark:
        """Return the disk's mark, which is durable on return. Errors: Internal."""
        ...

    async def save_mark(self, mark: SavedMark) -> None:
        """Replace the mark durably, at the cost of one block. Errors: Internal."""
        ...

    async def load_refusal(self) -> str | None:
        """Return why this machine is refused as a clone; None if it is not. Errors: Internal."""
        ...

    async def save_refusal(self, message: str) -> None:
        """Record durably that this machine is a clone. Errors: Internal."""
        ...

    async def clear_leftovers(self) -> None:
        """Prepare the directory for `docker swarm init` or `join` by deleting leftover state.

        Errors:  Internal; Conflict if the directory contains unknown files.
        """
        ...

    async def clear(self) -> None:
        """Delete the state, certificates, keys and the manager's log. Errors: Internal.

        Unknown files are kept.
        """
        ...

    async def back_up(self) -> None:
        """Keep a copy of a stopped node's files, if it has a manager's log. Errors: Internal."""
        ...

    async def check_backup(self, backup: Path) -> None:
        """Check that a folder is such a copy. Errors: InvalidArgument."""
        ...

    async def restore_backup(self, backup: Path) -> None:
        """Replace leftover state with a copy's files. Errors: those of `clear_leftovers`."""
        ...

    async def clear_manager(self) -> None:
        """Delete the manager's files, but not the node's. Errors: Internal."""
        ...

    async def has_manager(self) -> bool:
        """Return whether a manager's Raft log exists."""
        ...
