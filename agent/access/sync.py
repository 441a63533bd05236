"""Keep a node's copy of the access policy current, for as long as the cluster has a policy."""

from __future__ import annotations

from agent.access.replica import AccessReplica
from agent.ports.dispatcher import DispatcherClient, SessionClosed
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first


class AccessSync:
    """Follows the leader's updates. Session messages report whether a policy exists."""

    def __init__(self, replica: AccessReplica) -> None:
        self._replica = replica
        self._is_enabled = False
        self._changed = Notifier()
        self._removals = 0

    async def set_enabled(self, *, is_enabled: bool) -> None:
        """Record whether the cluster has a policy."""
        if self._is_enabled and not is_enabled:
            self._removals += 1
        self._is_enabled = is_enabled
        self._changed.notify()
        await self._replica.set_enabled(is_enabled=is_enabled)

    async def run(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Apply and confirm updates while the session lasts. Errors: those of the dispatcher."""
        while True:
            await self._changed.wait_for(lambda: self._is_enabled)
            await self._follow_until_removed(dispatcher, session_id)

    async def _follow_until_removed(self, dispatcher: DispatcherClient, session_id: str) -> None:
        # A removal empties the copy, so a new policy needs a new stream with all documents.
        removals = self._removals

        async def follow() -> None:
            async for update in dispatcher.watch_access(session_id):
                if self._removals != removals:
                    return
                await self._replica.apply(update)
                await dispatcher.confirm_access(session_id, update.sequence)
            raise SessionClosed

        await wait_first(follow(), self._changed.wait_for(lambda: self._removals != removals))
