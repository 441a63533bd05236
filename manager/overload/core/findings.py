"""Findings about overload for `skep status`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from manager.state.queries.node_status import is_lost
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level

_CLUSTER: Final = FindingSubject("cluster")


def check_overload(lags_s: Mapping[str, float]) -> Iterator[Finding]:
    """Report the overloaded managers, given the lag of each by its name."""
    for name, lag_s in lags_s.items():
        message = f"manager {name} is overloaded: work waits {lag_s:.1f} s, and may be refused"
        yield _CLUSTER.report(Level.WARNING, "overloaded", message, "skep cluster status")


def check_evictions(view: View) -> Iterator[Finding]:
    """Report the lost nodes that wait to be marked down."""
    if names := [node.display_name for node in view.nodes.scan() if is_lost(node)]:
        message = (
            "many nodes were lost at once, so their tasks are replaced gradually; "
            f"still waiting: {join_names(names)}"
        )
        yield _CLUSTER.report(Level.ERROR, "nodes-lost", message, "docker node ls")
