"""Read the raw kernel counters for `docker stats`; core/containers/stats.py parses them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import Struct


class StatsTarget(Struct, frozen=True):
    """A container whose counters to read; `pid` is its init process."""

    container_id: str
    pid: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Counters:
    """The unparsed content of a container's counter files.

    `files` maps cgroup file names to their content, and omits missing files. `net_dev` is the
    container's /proc/net/dev, and `cpu_stat` comes from the host's /proc/stat. `version` is the
    cgroup version, and `read_ns` the time of the read, since the epoch.
    """

    version: int
    read_ns: int
    files: dict[str, str] = field(default_factory=dict)
    net_dev: str = ""
    cpu_stat: str = ""


class StatsFiles(Protocol):
    """Reads the cgroup and network counters of containers."""

    async def read(self, containers: Sequence[StatsTarget]) -> dict[str, Counters]:
        """Return counters by container id, for containers whose process still runs."""
