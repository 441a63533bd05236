"""Ask a database's server which of its task's settings are not in effect."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import Final, Never

from agent.databases.passwords import RunScript
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.data.database_settings import SettingsReport, SettingsState
from skep.process.clock import Clock

_NAME: Final = re.compile(r"^setting ([\w.]+)$", re.MULTILINE)
_STATES: Final = {0: SettingsState.CHECKED, TRY_AGAIN: SettingsState.PENDING}
_PENDING_INTERVAL_S: Final = 3.0
_INTERVAL_S: Final = 30.0


class SettingsMonitor:
    """Repeats one task's check, since a statement or a reload can change a setting at any time."""

    def __init__(self, run_script: RunScript, clock: Clock, script: str) -> None:
        self.report = SettingsReport(State=SettingsState.PENDING)
        self._run_script = run_script
        self._clock = clock
        self._script = script

    async def check(self, container_id: str) -> None:
        """Run the script once. While the server does not answer, its last answer stands."""
        exit_code, output = await self._run_script(container_id, self._script)
        state = _STATES.get(exit_code, SettingsState.UNKNOWN)
        names = () if state is SettingsState.UNKNOWN else tuple(sorted({*_NAME.findall(output)}))
        report = SettingsReport(State=state, Names=names)
        if _is_answer(report) or not _is_answer(self.report):
            self.report = report

    async def watch(
        self, container_id: str, publish: Callable[[SettingsReport], Awaitable[None]]
    ) -> Never:
        """Check until cancelled."""
        while True:
            is_pending = self.report.State is SettingsState.PENDING
            await self._clock.sleep(_PENDING_INTERVAL_S if is_pending else _INTERVAL_S)
            await self.check(container_id)
            await publish(self.report)


def _is_answer(report: SettingsReport) -> bool:
    return report.State is SettingsState.CHECKED or bool(report.Names)
