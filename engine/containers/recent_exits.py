"""Exit codes and logs of short-lived containers that AutoRemove has just removed.

Docker SDKs start a container and only then request logs, inspect and wait. With `--rm`, a container
that exits quickly is removed before these requests arrive, so its data is kept for a few seconds.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from engine.containers.record import ContainerRecord
from engine.ports.logs import LogCursor
from skep.api.types.containers import ContainerInspectResponse

RETENTION_S = 10.0
_MAX_ENTRIES = 256


@dataclass(slots=True)
class RecentExit:
    """A removed container. `log` keeps its deleted log open for the first reader.

    `expects_inspect` is set after a client requests the log, because the client then inspects the
    container to learn the log's format. Other inspect requests get 404, since clients poll
    inspect to await the removal.
    """

    record: ContainerRecord
    response: ContainerInspectResponse
    log: LogCursor | None
    expects_inspect: bool


class RecentExits:
    """A cache of the most recently removed containers by full id, with a TTL of RETENTION_S."""

    def __init__(self) -> None:
        self._by_id: dict[str, tuple[RecentExit, asyncio.TimerHandle]] = {}

    def add(self, recent: RecentExit) -> None:
        """Add a container; the cache takes ownership of its open log."""
        container_id = recent.record.id
        if len(self._by_id) >= _MAX_ENTRIES:
            self._forget(next(iter(self._by_id)))
        timer = asyncio.get_running_loop().call_later(RETENTION_S, self._forget, container_id)
        self._by_id[container_id] = recent, timer

    def find(self, container_id: str) -> RecentExit | None:
        """Return a container by its full id, None if it is unknown or has expired."""
        entry = self._by_id.get(container_id)
        return entry[0] if entry else None

    def clear(self) -> None:
        """Forget all containers, and close their logs."""
        for container_id in list(self._by_id):
            self._forget(container_id)

    def _forget(self, container_id: str) -> None:
        recent, timer = self._by_id.pop(container_id)
        timer.cancel()
        if recent.log is not None:
            recent.log.close()
