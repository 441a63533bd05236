"""Findings about slow links between managers, and about the elections that they cause."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

from manager.reporting.finding import FindingSubject, join_names
from manager.state.core.query import View
from skep.api.raft_timing import (
    ELECTION_TICK_S,
    ELECTION_TICKS,
    ROUND_TRIPS_PER_TIMEOUT,
    limit_ticks,
)
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level

_CLUSTER: Final = FindingSubject("cluster")
_MIN_SLOW_ROUND_TRIP_S: Final = 0.1  # TCP's delayed acknowledgements alone can add 40 ms
_MIN_ELECTIONS: Final = 3
_ELECTION_WINDOW_S: Final = 300.0
_CALM_AFTER_S: Final = 30.0


class ManagerLink(Struct, frozen=True):
    """A manager's link to the leader, and the seconds since each time that it was deposed."""

    name: str
    round_trip_s: float = 0.0
    is_saturated: bool = False
    deposition_ages_s: Sequence[float] = ()


def check_manager_links(view: View, links: Sequence[ManagerLink]) -> Iterator[Finding]:
    """Report links with high latency or low bandwidth, and frequent elections."""
    stored_tick = next((cluster.spec.Raft.ElectionTick for cluster in view.clusters), 0)
    election_tick, _ = limit_ticks(stored_tick, 0)
    yield from _check_round_trips(links, election_tick)
    yield from _check_elections(links, election_tick)
    if saturated := [link.name for link in links if link.is_saturated]:
        message = (
            f"changes wait for the leader's link to {join_names(saturated)}, port 2377: "
            "it needs more bandwidth, or it loses large packets"
        )
        yield _CLUSTER.report(
            Level.WARNING, "manager-link-saturated", message, "skep cluster status"
        )


def _check_round_trips(links: Sequence[ManagerLink], election_tick: int) -> Iterator[Finding]:
    limit_s = max(election_tick * ELECTION_TICK_S / ROUND_TRIPS_PER_TIMEOUT, _MIN_SLOW_ROUND_TRIP_S)
    if slow := [link for link in links if link.round_trip_s > limit_s]:
        longest_s = max(link.round_trip_s for link in slow)
        message = (
            f"the leader's round trip to {join_names([link.name for link in slow])} takes up to "
            f"{1000 * longest_s:.0f} ms: move the managers closer, or raise the election time-out"
        )
        # Twice the present need, since a round trip varies.
        command = _suggest_election_tick(2 * ROUND_TRIPS_PER_TIMEOUT * longest_s / ELECTION_TICK_S)
        yield _CLUSTER.report(Level.WARNING, "manager-link-slow", message, command)


def _check_elections(links: Sequence[ManagerLink], election_tick: int) -> Iterator[Finding]:
    ages_s = [age_s for link in links for age_s in link.deposition_ages_s]
    count = sum(age_s < _ELECTION_WINDOW_S for age_s in ages_s)
    if count >= _MIN_ELECTIONS and min(ages_s) < _CALM_AFTER_S:
        message = (
            f"{count} leaders lost contact with the other managers within five minutes: check the "
            "managers' links and load, or raise the election time-out"
        )
        command = _suggest_election_tick(5 * election_tick)
        yield _CLUSTER.report(Level.WARNING, "frequent-elections", message, command)


def _suggest_election_tick(minimum: float) -> str:
    election_tick = min(10 * math.ceil(minimum / 10), ELECTION_TICKS[-1])
    return f"skep cluster update --election-tick {election_tick}"
