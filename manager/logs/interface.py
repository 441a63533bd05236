"""The interface for reading the logs of tasks on any node of the cluster."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Protocol

from manager.logs.core.selection import LogSelector
from skep.api.types.logs import LogOptions


class ClusterLogs(Protocol):
    """Gives any manager access to the leader's log broker."""

    def read(self, selector: LogSelector, options: LogOptions) -> AsyncIterator[bytes]:
        """Yield complete frames of Docker's multiplexed stream, or raw text for tasks with a TTY.

        Errors:  Unavailable if there is no leader, or the leader is lost.
        """
        ...
