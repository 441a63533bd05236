"""An event loop that skips ahead to its next timer instead of waiting for it."""

from __future__ import annotations

import asyncio
import math
import selectors
from typing import Any

_EPOCH_NS = 1_700_000_000 * 10**9
_MAX_TURNS = 100_000


class _SkippingSelector(selectors.SelectSelector):
    def __init__(self) -> None:
        super().__init__()
        self.elapsed_ns = 0
        self.idle: asyncio.Future[None] | None = None
        self._turns = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout == 0:
            self._turns += 1
            assert self._turns < _MAX_TURNS, "a task spins without waiting for anything"
            return []
        self._turns = 0
        if self.idle is not None:
            self.idle.set_result(None)
            self.idle = None
        else:
            assert timeout is not None, "all tasks wait, and no timer is set"
            self.elapsed_ns += math.ceil(timeout * 1e9)
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop without I/O, which also implements `Clock`."""

    def __init__(self) -> None:
        self._skipping = _SkippingSelector()
        super().__init__(self._skipping)

    def time(self) -> float:
        return self._skipping.elapsed_ns / 1e9

    def now_s(self) -> float:
        return self.time()

    def now_ns(self) -> int:
        return _EPOCH_NS + self._skipping.elapsed_ns

    async def sleep(self, seconds: float) -> None:
        # As on a real machine, even the shortest sleep takes some time.
        await asyncio.sleep(max(seconds, 1e-6) if seconds > 0 else 0)

    def run_in_executor(self, _executor: object, function: Any, *args: Any) -> asyncio.Future[Any]:
        """Call a function at once: a thread could not wake this loop."""
        future = self.create_future()
        try:
            future.set_result(function(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    def run_until_idle(self) -> None:
        """Run until every task waits; no time passes."""
        self._skipping.idle = self.create_future()
        self.run_until_complete(self._skipping.idle)
