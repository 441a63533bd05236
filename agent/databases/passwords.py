"""Make a database's server accept the passwords of its task, or only check that it does.

The script is idempotent and needs no former password, so a rotation, a rollback, a restore and a
crash are one case: a task starts. A failure never ends the task, whose clients may still have a
valid password. The task's status reports it instead, and the managers hold the clients back.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, Never, TypeAlias

from agent.replication.monitor import RoleMonitor
from engine.containers.core.health import NO_EXIT_CODE
from skep.api.recipes.declared import DeclaredDatabase
from skep.api.recipes.recipe import TRY_AGAIN
from skep.api.types.tasks import PASSWORD_PENDING, PASSWORD_REFUSED
from skep.process.clock import Clock
from skep.process.tasks import wait_first, wait_forever

RunScript: TypeAlias = Callable[[str, str], Awaitable[tuple[int, str]]]

_FAILURES_UNTIL_REFUSAL: Final = 4  # a server that changes its role fails for a moment
_MAX_DELAY_S: Final = 60.0
_BACKOFF_FACTOR: Final = 1.2


class PasswordSetter:
    """Sets one task's passwords. `problem` is "" once the server has accepted them."""

    def __init__(self, run_script: RunScript, clock: Clock, database: DeclaredDatabase) -> None:
        self.problem = PASSWORD_PENDING
        self._run_script = run_script
        self._clock = clock
        self._script = database.build_script(database.recipe.set_passwords)
        self._failures = 0

    async def attempt(self, container_id: str) -> None:
        """Run the script once. Its output is dropped, since a server's error may quote a value."""
        exit_code, _ = await self._run_script(container_id, self._script)
        # A script that has timed out has not heard the server's answer.
        is_refusal = exit_code not in (0, TRY_AGAIN, NO_EXIT_CODE)
        self._failures = self._failures + 1 if is_refusal else 0
        problem = PASSWORD_PENDING if self._failures < _FAILURES_UNTIL_REFUSAL else PASSWORD_REFUSED
        self.problem = problem if exit_code else ""

    async def watch(
        self, container_id: str, roles: RoleMonitor | None, report: Callable[[str], Awaitable[None]]
    ) -> Never:
        """Retry until the server accepts the passwords, and begin again after each promotion."""
        while True:
            promotion = wait_forever() if roles is None else roles.wait_for_promotion()
            await wait_first(promotion, self._retry(container_id, report))
            self.problem = PASSWORD_PENDING

    async def _retry(self, container_id: str, report: Callable[[str], Awaitable[None]]) -> Never:
        delay_s = 1.0
        while self.problem:
            await self.attempt(container_id)
            await report(self.problem)
            await self._clock.sleep(delay_s)
            delay_s = min(delay_s * _BACKOFF_FACTOR, _MAX_DELAY_S)
        await wait_forever()
