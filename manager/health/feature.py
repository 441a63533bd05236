"""Register the loop that finds the nodes that are cut off from their peers."""

from __future__ import annotations

from functools import partial
from typing import Final

from manager.feature import FeatureEnv, ManagerFeature
from manager.health.core.partitions import PartitionTracker
from manager.health.core.reports import HealthReports
from manager.health.loop import track_partitioned_nodes
from manager.loops.term import Term
from manager.scheduler.feature import Partitions


def _start_term(term: Term, _env: FeatureEnv) -> None:
    tracker, reports = PartitionTracker(), term.get(HealthReports)
    term.add(Partitions(lambda: tracker.suspected, lambda: tracker.confirmed))
    track = partial(track_partitioned_nodes, term.store, term.clock, reports, tracker)
    term.add_loop("cut-off nodes", track)


FEATURE: Final = ManagerFeature(start_term=_start_term)
