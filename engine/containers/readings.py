"""Share one reading of counters between all requests that arrive at the same moment."""

from __future__ import annotations

import asyncio

from engine.ports.stats import Counters, StatsFiles, StatsTarget


class StatsCollector:
    """Readings in progress: a container's counters are read once for all concurrent requests."""

    def __init__(self) -> None:
        self._wanted: dict[str, StatsTarget] = {}
        self._reading: asyncio.Task[dict[str, Counters]] | None = None

    async def of(self, files: StatsFiles, container_id: str, pid: int) -> Counters | None:
        """Return the counters of a container; None after its exit."""
        self._wanted[container_id] = StatsTarget(container_id, pid)
        if self._reading is None:
            self._reading = asyncio.ensure_future(self._read(files))
        found = await asyncio.shield(self._reading)
        return found.get(container_id)

    async def _read(self, files: StatsFiles) -> dict[str, Counters]:
        # Let other requests that are ready in the event loop join first.
        await asyncio.sleep(0)
        wanted, self._wanted, self._reading = list(self._wanted.values()), {}, None
        return await files.read(wanted)
