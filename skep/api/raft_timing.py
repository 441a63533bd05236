"""Validate and clamp the Raft settings `ElectionTick` and `HeartbeatTick` of a swarm's spec.

The default tick counts match Docker's, but a tick is shorter than Docker's one second. Earlier
releases stored any value, so an out-of-range value is clamped, not rejected.
"""

from __future__ import annotations

from typing import Final

TIMING_SCHEMA: Final = 4
"""The first cluster schema version in which the tick settings take effect.

They are ignored before that, because managers of older releases expect frequent heartbeats.
"""
DEFAULT_ELECTION_TICK: Final = 10
ELECTION_TICK_S: Final = 0.07
ELECTION_TICK_RANGE: Final = range(DEFAULT_ELECTION_TICK, 1001)
ROUND_TRIPS_PER_TIMEOUT: Final = 10
"""The election time-out is at least this many round trips between managers."""
_MAX_HEARTBEAT_TICK: Final = 10
_ELECTION_TICKS_PER_HEARTBEAT: Final = 5


def clamp_ticks(election_tick: int, heartbeat_tick: int) -> tuple[int, int]:
    """Return the effective `ElectionTick` and `HeartbeatTick`; an argument of 0 means default."""
    election = min(max(election_tick, ELECTION_TICK_RANGE[0]), ELECTION_TICK_RANGE[-1])
    max_heartbeat = min(election // _ELECTION_TICKS_PER_HEARTBEAT, _MAX_HEARTBEAT_TICK)
    return election, min(max(heartbeat_tick, 1), max_heartbeat)


def list_tick_violations(election_tick: int, heartbeat_tick: int) -> list[tuple[str, int, str]]:
    """Return the name, effective value and violated rule of each out-of-range setting."""
    election, heartbeat = clamp_ticks(election_tick, heartbeat_tick)
    violations = []
    if election_tick not in {0, election}:
        rule = f"it must be from {ELECTION_TICK_RANGE[0]} to {ELECTION_TICK_RANGE[-1]}"
        violations.append(("ElectionTick", election, rule))
    if heartbeat_tick not in {0, heartbeat}:
        rule = f"it must be from 1 to {_MAX_HEARTBEAT_TICK}, and at most a fifth of ElectionTick"
        violations.append(("HeartbeatTick", heartbeat, rule))
    return violations
