"""Write a task's JWT to a directory that its container mounts, and replace it before it expires."""

from __future__ import annotations

from typing import Final

from agent.executor.core.task_files import TaskFileMount
from agent.link.link import Link
from agent.secrets.env import IDENTITY_SUFFIX, CredentialsEnv, IdentityToken
from agent.secrets.notices import TEMPORARY_ERRORS, TaskNotices
from protos import calls
from protos.skep.v1.identity_pb2 import IssueTokenRequest
from skep.api.errors import Unavailable
from skep.api.labels.identity_token import TokenSettings
from skep.api.labels.table.privileges import TOKEN_DIR
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import race, wait_first, wait_forever

# A token is replaced after this fraction of its lifetime. The remainder covers a manager outage.
_REFRESH_FRACTION: Final = 0.4
_REFRESH_JITTER: Final = 0.1

_SESSION_TIMEOUT_S: Final = 5.0


class TokenIssuer:
    """Requests tokens through the current session."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._link: Link | None = None
        self._changed = Notifier()

    async def use_session(self, link: Link) -> None:
        """Send requests to this manager, until cancelled."""
        self._link = link
        self._changed.notify()
        try:
            await wait_forever()
        finally:
            self._link = None
            self._changed.notify()

    async def issue(self, task_id: str, audience: str, lifetime_s: int) -> IdentityToken:
        """Return a new token. Errors: Unavailable without a session, and the manager's errors."""
        if self._link is None:
            await wait_first(self._changed.subscribe(), self._clock.sleep(_SESSION_TIMEOUT_S))
        if self._link is not None:
            # The end of a session cancels its calls, which must not cancel the caller.
            request = IssueTokenRequest(task_id=task_id, audience=audience, lifetime_s=lifetime_s)
            call = self._link.call(calls.ISSUE_TOKEN, request)
            async with race(call, self._changed.subscribe()) as (response, _):
                if response.done() and not response.cancelled():
                    issued = response.result()
                    return IdentityToken(issued.token, issued.lifetime_s, issued.vault_settings)
        raise Unavailable("the node has no connection to a manager, which must sign the task's JWT")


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
        self._refresh_at_s = 0.0  # refresh at once: the token's age is unknown after a restart

    async def prepare(self) -> TaskFileMount:
        """Write a token unless the current one is still fresh; return the directory's mount.

        Waits while no manager is available. Errors: SkepError.
        """
        if self._refresh_at_s <= self._env.clock.now_s():
            await self._notices.retry("waits for its identity token", self._write, TEMPORARY_ERRORS)
        return TaskFileMount(self._env.files.locate(self._entry), TOKEN_DIR)

    async def run(self) -> None:
        """Replace the token whenever it is due, until cancelled."""
        while True:
            if (delay_s := self._refresh_at_s - self._env.clock.now_s()) > 0:
                await self._env.clock.sleep(delay_s)
            await self._notices.retry("cannot refresh the identity token", self._write)

    async def _write(self) -> None:
        settings, now_s = self._settings, self._env.clock.now_s()
        token = await self._env.issue_token(self._task_id, settings.audience, settings.lifetime_s)
        await self._env.files.write(f"{self._entry}/{settings.file_name}", token.value.encode())
        fraction = _REFRESH_FRACTION + _REFRESH_JITTER * self._env.random()
        self._refresh_at_s = now_s + token.lifetime_s * fraction
