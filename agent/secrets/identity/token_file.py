"""Write a task's JWT to a directory that its container mounts, and replace it before it expires."""

from __future__ import annotations

from typing import Final

from agent.core.task_files import TaskFileMount
from agent.secrets.env import IDENTITY_SUFFIX, CredentialsEnv
from agent.secrets.notices import TEMPORARY_ERRORS, TaskNotices
from skep.api.labels.identity_token import TOKEN_DIR, TokenSettings

# The part of its lifetime after which a token is replaced. The rest bridges a loss of the managers.
_REFRESH_MIN: Final = 0.4
_REFRESH_SPREAD: Final = 0.1


class TokenFile:
    """The token file of one task."""

    def __init__(
        self, env: CredentialsEnv, task_id: str, settings: TokenSettings, notices: TaskNotices
    ) -> None:
        self._env = env
        self._task_id = task_id
        self._entry = task_id + IDENTITY_SUFFIX
        self._settings = settings
        self._notices = notices
        self._refresh_s = 0.0  # a new daemon does not know the token's age

    async def prepare(self) -> TaskFileMount:
        """Write a token unless the file has a recent one; return the directory's mount.

        Waits while no manager is available. Errors: SkepError.
        """
        if self._refresh_s <= self._env.clock.now_s():
            await self._notices.retry("waits for its identity token", self._write, TEMPORARY_ERRORS)
        return TaskFileMount(self._env.files.locate(self._entry), TOKEN_DIR)

    async def run(self) -> None:
        """Replace the token whenever it is due, until cancelled."""
        while True:
            if (delay_s := self._refresh_s - self._env.clock.now_s()) > 0:
                await self._env.clock.sleep(delay_s)
            await self._notices.retry("cannot refresh the identity token", self._write)

    async def _write(self) -> None:
        settings, now_s = self._settings, self._env.clock.now_s()
        token = await self._env.issue_token(self._task_id, settings.audience, settings.lifetime_s)
        await self._env.files.write(f"{self._entry}/{settings.file_name}", token.value.encode())
        share = _REFRESH_MIN + _REFRESH_SPREAD * self._env.random()
        self._refresh_s = now_s + token.lifetime_s * share
