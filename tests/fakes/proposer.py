"""A fake of `Proposer`: the test controls when entries are applied, and which ones fail."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from manager.raft.proposals import NotDone, NotLeader, OutcomeUnknown


class FakeProposer:
    """Applies every entry immediately, unless configured otherwise.

    hold:      entries wait until `release`.
    outcomes:  the outcomes of the next entries: "apply", "drop", "depose", "lose" (unknown, and
               never applied), "surprise" (unknown, and applied afterwards).
    keep:      whether entries are recorded in `entries`.
    """

    def __init__(self, apply: Callable[[int, bytes], None], index: int = 0) -> None:
        self._apply = apply
        self.index = index
        self.entries: list[tuple[int, bytes]] = []
        self.outcomes: deque[str] = deque()
        self.is_leader = True
        self.keep = True
        self._gate = asyncio.Event()
        self._gate.set()
        self.arrived = asyncio.Event()

    def hold(self) -> None:
        """Block proposals and read barriers."""
        self._gate.clear()
        self.arrived.clear()

    def release(self) -> None:
        """Unblock them."""
        self._gate.set()

    def commit(self, data: bytes) -> int:
        """Append an entry and apply it, as if any manager had proposed it."""
        self.index += 1
        if self.keep:
            self.entries.append((self.index, data))
        self._apply(self.index, data)
        return self.index

    async def propose(self, data: bytes) -> int:
        """Apply the entry, or fail with the next of `outcomes`."""
        self.arrived.set()
        await self._gate.wait()
        await asyncio.sleep(0)
        if not self.is_leader:
            raise NotLeader
        match self.outcomes.popleft() if self.outcomes else "apply":
            case "drop":
                raise NotDone("dropped")
            case "depose":
                raise NotLeader
            case "lose":
                raise OutcomeUnknown
            case "surprise":
                asyncio.get_running_loop().call_soon(self.commit, data)
                raise OutcomeUnknown
        return self.commit(data)

    async def read_barrier(self) -> None:
        """Return, unless the log is held."""
        self.arrived.set()
        await self._gate.wait()
