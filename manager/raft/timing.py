"""Choose Raft's time-outs from the swarm's spec and the round trips between the managers."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass

from manager.raft.settings import ConsensusSettings
from skep.api.raft_timing import DEFAULT_ELECTION_TICK, ROUND_TRIPS_PER_TIMEOUT, limit_ticks

# A distant member, or a full queue on a link, must not delay a failover without a limit.
_MAX_AUTOMATIC_TIMEOUT_S = 10.0


@dataclass(frozen=True, slots=True)
class RaftTiming:
    """One member's timers, in ticks of the Raft core. Members may disagree without harm.

    extension_s:  how much longer than by default an election may take to begin.
    """

    election_ticks: int
    heartbeat_ticks: int
    extension_s: float = 0.0


def compute_timing(
    settings: ConsensusSettings,
    election_tick: int = 0,
    heartbeat_tick: int = 0,
    round_trips_s: Iterable[float] = (),
) -> RaftTiming:
    """Return the timing for the spec's `ElectionTick` and `HeartbeatTick`, on these links."""
    election, heartbeat = limit_ticks(election_tick, heartbeat_tick)
    automatic_s = ROUND_TRIPS_PER_TIMEOUT * max(round_trips_s, default=0)
    election_ticks = max(
        math.ceil(settings.election_ticks * election / DEFAULT_ELECTION_TICK),
        int(min(automatic_s, _MAX_AUTOMATIC_TIMEOUT_S) / settings.tick_s),
    )
    return RaftTiming(
        election_ticks,
        settings.heartbeat_ticks * heartbeat,
        extension_s=2 * (election_ticks - settings.election_ticks) * settings.tick_s,
    )
