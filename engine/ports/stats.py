"""The kernel's counters of containers, unparsed: core/containers/stats.py interprets them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol


@dataclass(frozen=True, slots=True)
class StatsTarget:
    """A container to read; `pid` is its init process."""

    container_id: str
    pid: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Counters:
    """The kernel's files as text: the cgroup's by name, the network's, and all CPUs'.

    `version` is the cgroup version. Missing files are omitted. `read_ns` is since the epoch.
    """

    version: int
    read_ns: int
    files: dict[str, str] = field(default_factory=dict)
    net_dev: str = ""
    cpu_stat: str = ""


class StatsFiles(Protocol):
    """Reads counters."""

    async def read(self, containers: Sequence[StatsTarget]) -> dict[str, Counters]:
        """Return counters by container id, for containers whose process still runs."""
