"""Exit codes and logs of short-lived containers that AutoRemove has just removed.

SDKs send start, then logs, inspect and wait. A short command is gone before these requests arrive.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from api.types.containers import ContainerInspectResponse
from engine.containers.record import ContainerRecord
from engine.ports.logs import LogCursor

RETENTION_S = 10.0
_LIMIT = 256


@dataclass(slots=True)
class RecentExit:
    """A removed container. `log` keeps its deleted log open for the first reader.

    `expects_inspect` is set after a client requests the log, because it inspects next to learn the
    log's format. Other inspect requests get 404, since clients poll inspect to await the removal.
    """

    record: ContainerRecord
    response: ContainerInspectResponse
    log: LogCursor | None
    expects_inspect: bool


class RecentExits:
    """The newest removed containers by full id, each for RETENTION_S."""

    def __init__(self) -> None:
        self._by_id: dict[str, tuple[RecentExit, asyncio.TimerHandle]] = {}

    def add(self, recent: RecentExit) -> None:
        """Remember a container, and take over its open log."""
        container_id = recent.record.id
        if len(self._by_id) >= _LIMIT:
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
