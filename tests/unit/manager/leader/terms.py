"""Fake terms of leadership."""

from __future__ import annotations

import asyncio


class FakeTerms:
    """Terms that a test starts and ends."""

    def __init__(self) -> None:
        self.term = 0
        self.is_leader = False
        self._changed = asyncio.Event()

    def set_term(self, term: int, *, is_leader: bool) -> None:
        self.term, self.is_leader = term, is_leader
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_elected(self) -> int:
        while not self.is_leader:
            await self._changed.wait()
        return self.term

    async def wait_deposed(self, term: int) -> None:
        while self.is_leader and self.term == term:
            await self._changed.wait()
