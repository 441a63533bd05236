"""Report that the kernel drops new connections because its conntrack table is full."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from skep.api.types.monitoring.node_health import NodeProblem

# Entries expire all the time, so a table that drops packets is rarely seen with none free.
_FULL_RATIO: Final = 0.9
_PROBLEM: Final = NodeProblem(
    reason="conntrack-full",
    message="its table of tracked connections is full, so the kernel drops new ones: raise "
    "net.netfilter.nf_conntrack_max with `sysctl`, or find their source with `conntrack -L`",
)


class ConntrackMonitor:
    """Reports from the first drop by a nearly full table, until the table has room again."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc
        self._drops: int | None = None
        self._is_dropping = False

    async def check(self) -> list[NodeProblem]:
        """Return an error if the table is full, and has dropped packets."""
        try:
            is_full, drops = await asyncio.to_thread(self._read)
        except FileNotFoundError:  # the module is not loaded, so nothing is tracked
            return []
        has_new_drops = self._drops is not None and drops > self._drops
        self._drops, self._is_dropping = drops, is_full and (self._is_dropping or has_new_drops)
        return [_PROBLEM] if self._is_dropping else []

    def _read(self) -> tuple[bool, int]:
        limit = int((self._proc / "sys/net/netfilter/nf_conntrack_max").read_text())
        names, *rows = map(
            str.split, (self._proc / "net/stat/nf_conntrack").read_text().splitlines()
        )
        cpus = [dict(zip(names, row, strict=False)) for row in rows]
        is_full = 0 < _FULL_RATIO * limit <= int(cpus[0]["entries"], 16)
        return is_full, sum(int(cpu["drop"], 16) for cpu in cpus)
