"""The processes of a container, as the host sees them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol


class ProcessLister(Protocol):
    """Lists processes; process ids are the host's."""

    async def list_pids(self, pid: int) -> frozenset[int]:
        """Return the pids in the container whose init process is `pid`.

        Includes nested cgroups; empty if the process has exited.
        """

    async def run_ps(self, arguments: Sequence[str]) -> str:
        """Return the output of `ps` with these arguments, its header first.

        Errors:  InvalidArgument with the message of `ps` if it refuses the arguments.
        """
