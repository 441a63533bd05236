"""The state machine to which the replicated log is applied."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Protocol


class StateMachine(Protocol):
    """A deterministic state machine: the same entries give the same state on all managers.

    Calls come from the event loop. Only `load` runs in a thread, concurrently with reads. An error
    from `apply` or `load` stops the manager.
    """

    def apply(self, index: int, data: bytes) -> None:
        """Apply a committed command. Each command is applied once, in index order."""
        ...

    def snapshot(self) -> Iterator[bytes]:
        """Return the current state in chunks of at most about 1 MiB.

        The event loop reads them between other work, so each may take only a few milliseconds.
        An empty chunk only ends such a step, and is not stored.
        """
        ...

    def load(self, chunks: Iterable[bytes]) -> Callable[[int], None]:
        """Read a snapshot without changing the state; runs in a thread.

        The returned function, called on the event loop, installs the snapshot as the state at a log
        index.
        """
        ...
