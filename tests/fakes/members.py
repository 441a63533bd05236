"""A fake of `NodeLookup`, with sets that the test fills."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass
class FakeNodeLookup:
    """The nodes that were removed, and the nodes that were demoted to workers."""

    removed: set[str] = field(default_factory=set)
    workers: set[str] = field(default_factory=set)

    def is_removed(self, node_id: str) -> bool:
        """Return whether the test removed the node."""
        return node_id in self.removed

    def is_demoted(self, node_id: str, valid_from: object) -> bool:
        """Return whether the test made the node a worker."""
        return node_id in self.workers
