"""HAProxy's current worker, and the state that it has loaded."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Self

from engine.gateway.core.haproxy.backends import is_http1_server, parse_task_id
from engine.gateway.core.haproxy.counts import SHOW_STREAMS, parse_streams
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
from skep.api.types.networking.gateway import streams_only_id

# HAProxy 2.6 can crash if a server is deleted while a request waits to retry it.
_DELETION_DELAY_S: Final = 15
_OK_RESPONSES: Final = ("", "New server registered.")


@dataclass
class HaProxyWorker:
    """An HAProxy worker. Methods raise OSError if it does not respond or rejects a command.

    old_worker_pids:  workers from before a reload that are still finishing their requests.
    """

    api: RuntimeApi
    pid: int
    loaded: LoadedState
    old_worker_pids: set[int]

    @classmethod
    async def inspect(cls, api: RuntimeApi, now_s: float) -> Self:
        """Query the current worker for its pid and its loaded state."""
        info, *state = await api.run(["show info", *SHOW_STATE])
        pid, _ = parse_info(info)
        return cls(api, pid, parse_state(state, now_s), await api.list_worker_pids() - {pid})

    async def update(self, desired: DesiredState, scope: ChangeScope | None, now_s: float) -> None:
        """Reconcile the worker with the desired state, limited to `scope` if given."""
        commands = self.loaded.reconcile(desired, scope or desired.full_scope(self.loaded), now_s)
        for command, response in zip(commands, await self.api.run(commands), strict=True):
            if command != BARRIER and response.rpartition("\n")[2] not in _OK_RESPONSES:
                raise OSError(f"HAProxy refused `{' '.join(command.split()[:3])}`: {response}")
        await self._delete_disabled_servers(now_s)

    async def list_draining_tasks(self, desired: DesiredState) -> frozenset[str]:
        """Return the tasks that were removed from their routes but still have in-flight requests.

        Old workers are included. If only long-lived streams (WebSockets, event streams) remain for
        a task, the result also contains `streams_only_id(task_id)`.
        """
        removed_servers = (
            server for server in self.loaded.disabled if not desired.has_task(*server)
        )
        connections = list((await self._count_connections(removed_servers)).items())
        has_requests = any(n and not desired.has_task(*server) for server, n in connections)
        streams = parse_streams((await self.api.run([SHOW_STREAMS]))[0]) if has_requests else {}
        if self.old_worker_pids:
            self.old_worker_pids &= await self.api.list_worker_pids()
        for pid in self.old_worker_pids:
            with contextlib.suppress(ConnectionError):  # the old worker has just exited
                response = await self.api.run_in_worker(pid, "show servers conn")
                connections += parse_connections(response).items()
        counts: Counter[str] = Counter()
        for (backend, name), count in connections:
            if count and not desired.has_task(backend, name):
                counts[name] += count
        # HTTP/2 tasks count as busy: a connection may multiplex other requests with a stream.
        busy_ids = {
            parse_task_id(name)
            for name, count in counts.items()
            if count != streams.get(name) or not is_http1_server(name)
        }
        task_ids = set(map(parse_task_id, counts))
        return frozenset({*task_ids, *map(streams_only_id, task_ids - busy_ids)})

    async def list_busy_disabled_servers(self) -> set[str]:
        """Return the names of the disabled servers that have connections in use."""
        connections = await self._count_connections(self.loaded.disabled)
        return {server[1] for server in self.loaded.disabled if connections.get(server)}

    async def _delete_disabled_servers(self, now_s: float) -> None:
        """Delete servers that were disabled `_DELETION_DELAY_S` ago and have no connections."""
        disabled = self.loaded.disabled
        expired = [
            server for server, since_s in disabled.items() if now_s - since_s > _DELETION_DELAY_S
        ]
        disabled.update(dict.fromkeys(expired, now_s))
        connections = await self._count_connections(expired)
        unused = [server for server in expired if connections.get(server) == 0]
        responses = await self.api.run([f"del server {'/'.join(server)}" for server in unused])
        for server, response in zip(unused, responses, strict=True):
            if "Server deleted" in response:
                del disabled[server]

    async def _count_connections(
        self, servers: Iterable[tuple[str, str]]
    ) -> dict[tuple[str, str], int]:
        backends = {backend for backend, _ in servers}
        responses = await self.api.run([f"show servers conn {backend}" for backend in backends])
        return parse_connections("\n".join(responses))
