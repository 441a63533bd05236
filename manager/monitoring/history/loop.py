"""Keep a manager's history: load it, exchange steps with the leader, fold them, and save them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog

from manager.monitoring.history.core.exchange import accept_steps, build_message, count_covered_s
from manager.monitoring.history.core.fold import fold_steps, list_due_folds
from manager.monitoring.history.files import HistoryFiles
from manager.reporting.history import History, StepKey, is_retained
from protos.skep.v1.history_pb2 import HistoryMessage
from skep.api.errors import SkepError
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_INTERVAL_S = 10.0
_CATCH_UP_INTERVAL_S = 1.0


class HistoryLoop:
    """Runs on every manager. No failure of it affects the manager.

    get_leader:  returns the leader's address; "" if there is no other manager to exchange with.
    exchange:    sends a message to an address, and returns the response. Errors: SkepError.
    """

    def __init__(
        self,
        history: History,
        files: HistoryFiles,
        clock: Clock,
        get_leader: Callable[[], str],
        exchange: Callable[[str, HistoryMessage], Awaitable[HistoryMessage]],
    ) -> None:
        self._history = history
        self._files = files
        self._clock = clock
        self._get_leader = get_leader
        self._exchange = exchange
        # The seconds that each file covers; 0 for a file that is to be removed or replaced.
        self._saved: dict[StepKey, int] = {}
        self._leader_message: HistoryMessage | None = None
        self._is_catching_up = True
        self._is_failing = False

    async def run(self) -> None:
        """Keep the history until cancelled."""
        await self._guard(self.load)
        while True:
            await self._clock.sleep(_CATCH_UP_INTERVAL_S if self._is_catching_up else _INTERVAL_S)
            await self._guard(self._run_round)

    async def load(self) -> None:
        """Read the files. Errors: OSError if they cannot be listed."""
        self._saved = dict.fromkeys(await asyncio.to_thread(self._files.list_keys), 0)
        for key in sorted(self._saved):
            if is_retained(key, self._now_s()) and (
                step := await asyncio.to_thread(self._files.read, key)
            ):
                self._history.add(step, self._now_s())
                self._saved[key] = step.covered_s

    async def exchange_steps(self) -> bool:
        """Exchange a batch of steps with the leader; return whether another should follow soon."""
        previous, self._leader_message = self._leader_message, None
        if not (address := self._get_leader()):
            return False
        request = build_message(self._history, self._now_s(), previous)
        try:
            response = await self._exchange(address, request)
        except SkepError as error:
            log.debug("history.not_exchanged", leader=address, error=error.message)
            return False
        before_s = sum(step.covered_s for step in self._history)
        accept_steps(self._history, self._now_s(), response)
        response.ClearField("steps")
        self._leader_message = response
        # Hurry only while a side gains steps: a peer may be unable to read those that it lacks.
        return (
            previous is None
            or sum(step.covered_s for step in self._history) > before_s
            or (bool(request.steps) and count_covered_s(response) > count_covered_s(previous))
        )

    async def fold_and_save(self) -> None:
        """Fold the fine steps, drop old steps, and update the files. Errors: OSError."""
        history = self._history
        for steps in list_due_folds(history, self._now_s()):
            history.add(await asyncio.to_thread(fold_steps, steps), self._now_s())
        history.prune(self._now_s())
        for key in [key for key in self._saved if history.get(key) is None]:
            await finish_in_thread(self._files.remove, key)
            del self._saved[key]
        for step in [step for step in history if self._saved.get(step.key) != step.covered_s]:
            await finish_in_thread(self._files.write, step)
            self._saved[step.key] = step.covered_s

    async def _run_round(self) -> None:
        self._is_catching_up = await self.exchange_steps()
        await self.fold_and_save()

    async def _guard(self, work: Callable[[], Awaitable[None]]) -> None:
        """Do the work, and log the first of a series of failures."""
        try:
            await work()
        except Exception as error:
            if not self._is_failing:
                is_bug = not isinstance(error, OSError)
                log.warning("history.not_kept", error=str(error), exc_info=is_bug)
            self._is_failing = True
        else:
            self._is_failing = False

    def _now_s(self) -> float:
        return self._clock.now_ns() / SECOND_NS
