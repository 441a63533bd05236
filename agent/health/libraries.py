"""Find the processes of Skep's service that run on files which the system's updates have replaced.

needrestart is told not to restart the service, so only the operator can put such a fix into effect.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from skep.api.behavior_changes.v0_6 import OUTDATED_LIBRARIES
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.monitoring.node_health import NodeProblem

_SERVICE_CGROUP: Final = re.compile(rb"/system\.slice/skep\.service$", re.MULTILINE)
# Skep's own files do not count: some helpers are meant to outlive an upgrade of Skep.
_REPLACED_CODE: Final = re.compile(
    rb" r-xp [^/\n]* /(?!usr/lib/skep/)(?:usr|lib|lib64|bin|sbin)/.* \(deleted\)$", re.MULTILINE
)


class LibraryMonitor:
    """Scans all processes after each run of dpkg, and in between only the outdated ones."""

    def __init__(self, get_level: Callable[[], CompatibilityLevel], root: Path = Path("/")) -> None:
        self._get_level = get_level
        self._proc = root / "proc"
        self._dpkg_status = root / "var/lib/dpkg/status"
        self._scanned_ns = 0
        self._suspects: dict[bytes, list[Path]] = {}

    async def check(self) -> list[NodeProblem]:
        """Return a warning that names the outdated programs, if there are any."""
        if OUTDATED_LIBRARIES.is_disabled_at(self._get_level()):
            return []
        if not (names := await asyncio.to_thread(self._list_outdated_programs)):
            return []
        message = (
            "these programs still use files that an update of the system has replaced: "
            f"{', '.join(names)}; drain the node, and reboot it"
        )
        return [NodeProblem(reason="outdated-libraries", message=message, is_error=False)]

    def _list_outdated_programs(self) -> list[str]:
        try:
            changed_ns = self._dpkg_status.stat().st_mtime_ns
        except OSError:
            return []
        if changed_ns != self._scanned_ns:
            self._suspects, self._scanned_ns = self._group_processes(), changed_ns
        # One process proves its program outdated, and a node may have a thousand of conmon.
        for processes in self._suspects.values():
            while processes and not _REPLACED_CODE.search(_read(processes[-1] / "maps")):
                processes.pop()
        names = (name for name, processes in self._suspects.items() if processes)
        return sorted(name.decode(errors="replace") for name in names)

    def _group_processes(self) -> dict[bytes, list[Path]]:
        """Return the service's processes by name; none if this daemon is not that service."""
        groups: dict[bytes, list[Path]] = {}
        if _SERVICE_CGROUP.search(_read(self._proc / "self/cgroup")):
            for process in self._proc.glob("[0-9]*"):
                if _SERVICE_CGROUP.search(_read(process / "cgroup")):
                    groups.setdefault(_read(process / "comm").strip(), []).append(process)
        return groups


def _read(file: Path) -> bytes:
    with suppress(OSError):  # the process has ended
        return file.read_bytes()
    return b""
