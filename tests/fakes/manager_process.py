"""Fake manager processes that a test controls."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field

from agent.swarm.ports.manager import (
    ManagerArguments,
    ManagerExit,
    ManagerFailed,
    ManagerProcess,
    ManagerReady,
)


class FakeManagerProcess:
    """Implements `ManagerProcess`: it becomes ready or fails, and exits on request.

    `stop` returns immediately, unless a test clears `may_exit`.
    """

    def __init__(self, outcome: ManagerReady | ManagerFailed, may_report: asyncio.Event) -> None:
        self._may_report = may_report
        self.may_exit = asyncio.Event()
        self.may_exit.set()
        self._outcome = outcome
        self._exit: asyncio.Future[ManagerExit] = asyncio.get_running_loop().create_future()
        self.stops = 0

    async def wait_ready(self) -> ManagerReady:
        """Return or raise the prepared outcome."""
        await self._may_report.wait()
        if isinstance(self._outcome, ManagerFailed):
            raise self._outcome
        return self._outcome

    async def follow_auto_unlock(self):
        """Yield nothing, like a manager without automatic unlocking."""
        for failure in ():
            yield failure

    async def wait_exit(self) -> ManagerExit:
        """Wait until `exit` or `stop` is called."""
        return await asyncio.shield(self._exit)

    async def stop(self) -> None:
        """Count the call, and exit."""
        self.stops += 1
        await self.may_exit.wait()
        self.exit(0)

    def exit(self, code: int, reason: str = "") -> None:
        """Make the process exit by itself."""
        if not self._exit.done():
            self._exit.set_result(ManagerExit(code, reason))


def _set_event() -> asyncio.Event:
    event = asyncio.Event()
    event.set()
    return event


@dataclass
class FakeLauncher:
    """Implements `ManagerLauncher`; `outcomes` are for the next managers, and the last repeats.

    Each manager reports its outcome immediately, unless a test clears `may_report`.
    """

    outcomes: list[ManagerReady | ManagerFailed]
    launched: list[tuple[ManagerArguments, FakeManagerProcess]] = field(default_factory=list)
    may_report: asyncio.Event = field(default_factory=_set_event)

    async def launch(self, arguments: ManagerArguments) -> ManagerProcess:
        """Start a fake manager."""
        outcome = self.outcomes.pop(0) if len(self.outcomes) > 1 else self.outcomes[0]
        child = FakeManagerProcess(outcome, self.may_report)
        self.launched.append((arguments, child))
        return child
