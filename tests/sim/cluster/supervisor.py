"""A supervisor whose loops can be made to fail."""

from __future__ import annotations

import asyncio
from functools import partial

from skep.process.supervisor import Loop, Loops, LoopSupervisor


class InjectedError(Exception):
    """Stands for a bug in a loop."""


class FaultySupervisor(LoopSupervisor):
    """`running` has the names of the loops that run now."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.running: dict[str, asyncio.Task] = {}
        self._failing: set[asyncio.Task] = set()

    def fail(self, name: str) -> None:
        """Make a running loop raise an error."""
        task = self.running[name]
        if not task.cancelling():
            self._failing.add(task)
            task.cancel()

    async def run(self, loops: Loops, *arguments, **options):
        guarded = {name: partial(self._run_until_fault, name, loop) for name, loop in loops.items()}
        await super().run(guarded, *arguments, **options)

    async def _run_until_fault(self, name: str, loop: Loop) -> None:
        task = self.running[name] = asyncio.current_task()
        try:
            await loop()
        except asyncio.CancelledError:
            if task in self._failing and not task.uncancel():
                raise InjectedError(name) from None
            raise
        finally:
            self._failing.discard(task)
            if self.running.get(name) is task:
                del self.running[name]
