"""One term of leadership: the components and loops that the features have added to it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeVar

from manager.raft.proposals import NotLeader
from manager.state.replicated_store import ReplicatedStore
from skep.process.clock import Clock
from skep.process.components import Components
from skep.process.supervisor import Loop

T = TypeVar("T")


class Term(Components):
    """Handlers and routes get its components too. All are discarded when the term ends."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        super().__init__()
        self.store = store
        self.clock = clock
        self.loops: dict[str, Loop] = {}
        self.restart_requested = asyncio.Event()
        """Set it to end the term, and start another without an election."""
        self._on_close: list[Callable[[], None]] = []
        self._is_closed = False

    def add_loop(self, name: str, loop: Loop) -> None:
        """Run a supervised loop during the term. `skep status` shows the name if the loop fails."""
        assert name not in self.loops, name
        self.loops[name] = loop

    def on_close(self, callback: Callable[[], None]) -> None:
        """Call a function after the loops have stopped; the last one added is called first."""
        self._on_close.append(callback)

    def check_current(self) -> None:
        """Raise NotLeader if the term has ended, as it may while a handler waits."""
        if self._is_closed:
            raise NotLeader

    def close(self) -> None:
        """End the term."""
        self._is_closed = True
        while self._on_close:
            self._on_close.pop()()


class CurrentTerm:
    """Holds the current term; `term` is None on a follower."""

    def __init__(self) -> None:
        self.term: Term | None = None

    def begin(self, term: Term) -> Term:
        """Make a term current until it is closed, and return it."""
        self.term = term
        term.on_close(self._clear)
        return term

    def require(self) -> Term:
        """Return the current term. Errors: NotLeader."""
        if self.term is None:
            raise NotLeader
        return self.term

    def create_getter(self, select: Callable[[Term], T]) -> Callable[[], T | None]:
        """Return a getter for a part of the current term; it returns None on a follower."""
        return lambda: None if self.term is None else select(self.term)

    def create_finder(self, kind: type[T]) -> Callable[[], T | None]:
        """Return a getter for the current term's component of a class."""
        return self.create_getter(lambda term: term.get(kind))

    def _clear(self) -> None:
        self.term = None
