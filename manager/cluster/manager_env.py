"""The environment for verbs about this manager itself, which work without a leader."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Protocol

from manager.ports.backups import Backups
from manager.ports.leadership import Leadership
from manager.ports.manager_status import Statuses
from manager.ports.members import Members
from manager.ports.metrics import Metrics
from manager.ports.store import Store
from process.clock import Clock


class Dumping(Store, Protocol):
    """A store that can dump its state."""

    def dump(self) -> Iterator[bytes]:
        """Return the present state in pieces; they may be read in another thread."""
        ...


@dataclass(frozen=True, slots=True)
class ManagerEnv:
    """One manager, and its view of the others."""

    leadership: Leadership
    members: Members
    statuses: Statuses
    store: Dumping
    backups: Backups
    metrics: Metrics
    clock: Clock
