"""Managers that do as a test says."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from agent.ports.manager_process import (
    ManagerArguments,
    ManagerExit,
    ManagerFailed,
    ManagerProcess,
    ManagerReady,
)


class FakeChild:
    """Fulfils `ManagerProcess`: serves at once, or fails at once, and ends when told.

    It ends at once, unless a test clears `may_end`.
    """

    def __init__(self, word: ManagerReady | ManagerFailed, may_speak: asyncio.Event) -> None:
        self._may_speak = may_speak
        self.may_end = asyncio.Event()
        self.may_end.set()
        self._word = word
        self._code: asyncio.Future[ManagerExit] = asyncio.get_running_loop().create_future()
        self.stops = 0

    async def wait_ready(self) -> ManagerReady:
        """Return or raise what the test said."""
        await self._may_speak.wait()
        if isinstance(self._word, ManagerFailed):
            raise self._word
        return self._word

    async def wait_exit(self) -> ManagerExit:
        """Return when `end` or `stop` was called."""
        return await asyncio.shield(self._code)

    async def stop(self) -> None:
        """End it."""
        self.stops += 1
        await self.may_end.wait()
        self.end(0)

    def end(self, code: int, reason: str = "") -> None:
        """Let it end by itself."""
        if not self._code.done():
            self._code.set_result(ManagerExit(code, reason))


def _set_event() -> asyncio.Event:
    event = asyncio.Event()
    event.set()
    return event


@dataclass
class FakeLauncher:
    """Fulfils `Launcher`; `words` are those of the managers to come, the last one repeated.

    They say them at once, unless a test clears `may_speak`.
    """

    words: list[ManagerReady | ManagerFailed]
    launched: list[tuple[ManagerArguments, FakeChild]] = field(default_factory=list)
    may_speak: asyncio.Event = field(default_factory=_set_event)

    async def launch(self, arguments: ManagerArguments) -> ManagerProcess:
        """Start one."""
        word = self.words.pop(0) if len(self.words) > 1 else self.words[0]
        child = FakeChild(word, self.may_speak)
        self.launched.append((arguments, child))
        return child
