"""Register the scheduler, and declare the hooks that higher layers fill for it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term
from manager.scheduler.core.partitions import PartitionedNodes
from manager.scheduler.loop import ClaimHooks, ScheduleLoop


@dataclass(frozen=True, slots=True)
class Partitions:
    """The nodes that are cut off from their peers: right now, and for some time."""

    get_suspected: Callable[[], PartitionedNodes]
    get_confirmed: Callable[[], PartitionedNodes]


@dataclass(frozen=True, slots=True)
class LocalDigests:
    """The digests of the images that are on nodes, and in no registry."""

    contains: Callable[[str], bool]


def _start_term(term: Term, _env: FeatureEnv) -> None:
    loop = ScheduleLoop(
        term.store,
        term.clock,
        term.store.now_ns,
        term.get(ClaimHooks),
        term.get(Partitions).get_confirmed,
        term.get(LocalDigests).contains,
    )
    term.add_loop("schedule", loop.run)


FEATURE: Final = ManagerFeature(start_term=_start_term)
