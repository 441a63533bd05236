"""HAProxy's current worker, and the state that it has loaded."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Self

from engine.gateway.core.haproxy.backends import task_of
from engine.gateway.core.haproxy.state import (
    BARRIER,
    SHOW_STATE,
    ChangeScope,
    DesiredState,
    LoadedState,
    parse_connections,
    parse_state,
)
from engine.gateway.haproxy.runtime_api import RuntimeApi, parse_info

# HAProxy 2.6 can crash if a server is deleted while a request waits to retry it.
_DELETION_DELAY_S: Final = 15
_OK_RESPONSES: Final = ("", "New server registered.")


@dataclass
class HaProxyWorker:
    """A worker. All methods raise OSError if it does not answer, or refuses a command.

    predecessors: the pids of the workers from before reloads, which finish their requests.
    """

    api: RuntimeApi
    pid: int
    loaded: LoadedState
    predecessors: set[int]

    @classmethod
    async def inspect(cls, api: RuntimeApi, now_s: float) -> Self:
        """Return the current worker."""
        info, *state = await api.run(["show info", *SHOW_STATE])
        pid, _ = parse_info(info)
        return cls(api, pid, parse_state(state, now_s), await api.workers() - {pid})

    async def update(self, desired: DesiredState, scope: ChangeScope | None, now_s: float) -> None:
        """Load the desired state within a scope; without a scope, all of it."""
        commands = self.loaded.advance(desired, scope or desired.whole_scope(self.loaded), now_s)
        for command, response in zip(commands, await self.api.run(commands), strict=True):
            if command != BARRIER and response.rpartition("\n")[2] not in _OK_RESPONSES:
                raise OSError(f"HAProxy refused `{' '.join(command.split()[:3])}`: {response}")
        await self._delete_retired(now_s)

    async def draining(self, desired: DesiredState) -> frozenset[str]:
        """Return the tasks that have left their routes, and have requests in any worker."""
        leaving = (server for server in self.loaded.retired if not desired.has_task(*server))
        connections = list((await self._connections(leaving)).items())
        if self.predecessors:
            self.predecessors &= await self.api.workers()
        for pid in self.predecessors:
            with contextlib.suppress(ConnectionError):  # it has just exited
                response = await self.api.run_in(pid, "show servers conn")
                connections += parse_connections(response).items()
        return frozenset(
            task_of(name)
            for (backend, name), count in connections
            if count and not desired.has_task(backend, name)
        )

    async def _delete_retired(self, now_s: float) -> None:
        """Delete the servers that have long been disabled, and that no connection refers to."""
        retired = self.loaded.retired
        due = [server for server, since_s in retired.items() if now_s - since_s > _DELETION_DELAY_S]
        retired.update(dict.fromkeys(due, now_s))
        connections = await self._connections(due)
        unused = [server for server in due if connections.get(server) == 0]
        responses = await self.api.run([f"del server {'/'.join(server)}" for server in unused])
        for server, response in zip(unused, responses, strict=True):
            if "Server deleted" in response:
                del retired[server]

    async def _connections(self, servers: Iterable[tuple[str, str]]) -> dict[tuple[str, str], int]:
        backends = {backend for backend, _ in servers}
        responses = await self.api.run([f"show servers conn {backend}" for backend in backends])
        return parse_connections("\n".join(responses))
