"""Get the JWTs of tasks from the manager with which the node has its session."""

from __future__ import annotations

import asyncio
from typing import Final

from agent.ports.dispatcher import DispatcherClient, IdentityToken
from skep.api.errors import Unavailable
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import race, wait_first

_SESSION_TIMEOUT_S: Final = 5.0


class TokenIssuer:
    """Requests tokens through the current session."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._dispatcher: DispatcherClient | None = None
        self._changed = Notifier()

    async def use_session(self, dispatcher: DispatcherClient) -> None:
        """Send requests to this manager, until cancelled."""
        self._dispatcher = dispatcher
        self._changed.notify()
        try:
            await asyncio.get_running_loop().create_future()
        finally:
            self._dispatcher = None
            self._changed.notify()

    async def issue(self, task_id: str, audience: str, lifetime_s: int) -> IdentityToken:
        """Return a new token. Errors: Unavailable without a session, and the manager's errors."""
        if self._dispatcher is None:
            await wait_first(self._changed.subscribe(), self._clock.sleep(_SESSION_TIMEOUT_S))
        if self._dispatcher is not None:
            # The end of a session cancels its calls, which must not cancel the caller.
            call = self._dispatcher.issue_token(task_id, audience, lifetime_s)
            async with race(call, self._changed.subscribe()) as (response, _):
                if response.done() and not response.cancelled():
                    return response.result()
        raise Unavailable("the node has no connection to a manager, which must sign the task's JWT")
